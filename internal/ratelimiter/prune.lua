-- Credits expired grants to the counter, and returns the limiter's state.
-- KEYS[1]  configuration: hash of rate, interval (ms), type (1: per client), keepAliveTime
-- KEYS[2]  counter: string, the rate minus the weights in the log
-- KEYS[3]  this client's counter, used instead if the type is 1
-- KEYS[4]  log: sorted set of grants, scored by their Unix time in ms. A member is the
--          length of an ID, the ID and the weight (4 bytes, little-endian).
-- KEYS[5]  this client's log, used instead if the type is 1
-- KEYS[6]  the rate from which this client's counter was computed: string
-- KEYS[7]  turns: string, "<next yield> <end of yield>" and then for each waiting client
--          ";<claimant> <permits claimed> <permits collected> <expiry> <first request>".
--          Times are Unix ms.
-- KEYS[8]  origin: string, "<rate>/<interval>" if a constructor stored them, or "other"
-- KEYS[9]  forgotten grants: string, the longest recent interval and then for each group
--          ";<time of its newest grant> <permits>"
-- ARGV[1]  the reply of settings.lua for a limiter that exists
-- ARGV[2]  true: write any change; false: only if too many entries have expired for one call
-- Reply    a table with the fields of the last statement
-- Safe to repeat. It reads about 1,500 entries at most, and changes no TTL.
local config = ARGV[1]
-- Lua's numbers are exact up to 15 digits.
local rate, interval = tonumber(string.match(config[1], '^%d+$') or 0), tonumber(string.match(config[2], '^%d+$') or 0)
if rate < 1 or rate >= 1e15 or interval < 1 or interval >= 1e12 then
  return redis.error_reply('ERR the stored rate or interval must be a whole number, positive and of at most 15 or 12 digits')
end
local perClient = config[3] == '1'
local counter, log = perClient and KEYS[3] or KEYS[2], perClient and KEYS[5] or KEYS[4]
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local cutoff = string.format('%.3f', now / 1000 - interval)
local limit = 500

local function sum(members, from)
  local total = 0
  for i = from, #members do
    local a, b, c, d = string.byte(members[i], -4, -1)
    total = total + a + b * 256 + c * 65536 + d * 16777216
  end
  return total
end

local grants = run('ratelimiter.grants', {counter, log}, 0, {}, 0)
local found, newest = grants[1], grants[3]
local stored = found
-- SetRate cannot reach the counters of other clients, so each one adjusts its own.
if stored and perClient then stored = stored + rate - (tonumber(redis.call('GET', KEYS[6]) or '') or rate) end
local expired = redis.call('ZRANGEBYSCORE', log, '-inf', cutoff, 'LIMIT', 0, limit)
local allExpired = not newest or tonumber(newest) <= tonumber(cutoff)
local free = allExpired and rate or stored and stored + sum(expired, 1)
local more = not allExpired and #expired == limit
local damaged = not free or free > rate -- the counter was deleted, or credited twice
-- Redisson can leave the counter slightly wrong, which lasts as long as the load does. So
-- recount before the first grant of each interval, too.
local audit = not allExpired and #expired > 0 and math.floor(tonumber(newest) / interval) < math.floor(now / 1000 / interval)
local mergeAt -- if set, one entry with this score replaces the log
if damaged or audit then
  local entries = redis.call('ZCARD', log)
  if entries <= limit then
    free = rate - sum(redis.call('ZRANGE', log, 0, -1), #expired + 1)
  elseif not free then
    free, mergeAt = 0, newest -- assume the worst: that the newest grant took every permit
  else
    free = math.min(free, rate - (entries - #expired)) -- each entry has at least one permit
  end
end
-- After the server's clock was set back, grants would take that much longer to expire. All
-- of them were made by now, so dating them now keeps the limit. Only holdfast's entries, whose
-- IDs are printable, show that. A Java host's clock may just be ahead, and that host would
-- take its redated grants for expired.
local future = now / 1000 + interval
if newest and tonumber(newest) > future then
  for _, member in ipairs(redis.call('ZRANGEBYSCORE', log, string.format('(%.3f', future), '+inf', 'LIMIT', 0, 64)) do
    if #member == 21 and not string.find(string.sub(member, 2, 17), '[^%w_-]') then
      mergeAt = string.format('%.3f', now / 1000)
      break
    end
  end
end

local writes = more or ARGV[2] and (#expired > 0 or free ~= found or mergeAt)
local forgotten = not perClient and redis.call('GET', KEYS[9])
if forgotten then
  local unread = allExpired and #expired == limit and stored and rate - stored - sum(expired, 1) or 0
  forgotten = run('ratelimiter.forgotten', KEYS, K, {forgotten, cutoff, writes and #expired or 0, unread, newest}, 0)
end
if writes then
  -- This write comes first, so that a user without the SET permission removes nothing. If
  -- a later command fails, the counter is too low rather than too high.
  redis.call('SET', counter, damaged and 0 or stored or 0, 'KEEPTTL')
  if perClient then redis.call('SET', KEYS[6], rate, 'KEEPTTL') end
  if mergeAt or allExpired and newest then
    redis.call('UNLINK', log)
  elseif #expired > 0 then
    redis.call('ZREM', log, unpack(expired))
  end
  if mergeAt and free < rate then
    local weight = math.min(rate - free, 4294967295)
    redis.call('ZADD', log, mergeAt, '\16holdfast_unknown' .. string.char(weight % 256,
      math.floor(weight / 256) % 256, math.floor(weight / 65536) % 256, math.floor(weight / 16777216)))
  end
  if damaged or free ~= stored then redis.call('SET', counter, free, 'KEEPTTL') end
end
return {
  rate = rate, interval = interval, perClient = perClient, keepAlive = tonumber(config[4] or 0) or 0,
  free = free, more = more and not mergeAt, -- more entries may have expired
  now = now, wrote = writes, -- now is the server's time in microseconds
  shortened = forgotten and true, -- a longer interval may still count the grants
  -- Permits that count as free but are not, and when the first of them return, in Unix ms.
  forgotten = forgotten and forgotten[1] or 0, forgottenUntil = forgotten and forgotten[2] + interval or 0,
}
