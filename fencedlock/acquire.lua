-- Acquire: as rlock's, and a fencing token for a new owner. A token is larger than all before it: one more than the last, or the
-- server's time, whichever is larger, so that tokens also grow when the last one was lost.
-- KEYS[1]  name                hash: owner -> hold count
-- KEYS[2]  token               string: the last one that was given
-- ARGV[1]  lease, ms           ARGV[2]  owner          ARGV[3]  hold count before this call
-- ARGV[4]  how long the last token is kept, ms; 0: for ever
-- ARGV[5]  the id that has the lock if it was given away, to take it up; empty: acquire it
-- ARGV[6]  PUBLISH, SPUBLISH or BOTH, to tell the waiters of a lock that is taken up; empty: nobody is to be told       ARGV[7]  channel
-- returns  {1, count, token as text} acquired; {0, ttl ms} held by another owner (-1: without a TTL); {-1, 0} the owner's hold is gone, or the id's
local owner, before, id = ARGV[2], tonumber(ARGV[3]), ARGV[5]
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
if not string.match(ARGV[4], '^%d+$') or #ARGV[4] > 12 then
  return redis.error_reply('ERR retention must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[4])
end

local count = redis.call('HGET', KEYS[1], owner)
if count and not tonumber(count) then return redis.error_reply('ERR hash value is not an integer') end
if not count and (before > 0 or id ~= '' and redis.call('HEXISTS', KEYS[1], id) == 0) then
  redis.call('HDEL', KEYS[1], owner) -- changes nothing; a replica must not answer for the lock
  return {-1, 0}
end
if not count and id == '' and redis.call('EXISTS', KEYS[1]) == 1 then
  redis.call('HDEL', KEYS[1], owner)
  return {0, redis.call('PTTL', KEYS[1])}
end

-- The token is an int64. It is handled as text because Lua numbers are exact only up to 2^53.
local token, largest = redis.call('GET', KEYS[2]), '9223372036854775807'
if token and token ~= '0' then
  local digits = string.match(token, '^%-?([1-9]%d*)$')
  if not digits then return redis.error_reply('ERR token is not an integer') end
  if #digits > 19 or #digits == 19 and digits > largest and token ~= '-9223372036854775808' then
    return redis.error_reply('ERR token is not an integer in the 64-bit range')
  end
end
if not count or not token then
  if token == largest then return redis.error_reply('ERR increment or decrement would overflow the token') end
  local time = redis.call('TIME')
  local now = time[1] .. string.format('%06d', time[2]) -- a string: a number of Lua's would be written with 14 digits
  if token and tonumber(token) >= tonumber(now) then
    redis.call('INCR', KEYS[2])
  else
    redis.call('SET', KEYS[2], now)
  end
  token = redis.call('GET', KEYS[2])
end
if ARGV[4] ~= '0' then redis.call('PEXPIRE', KEYS[2], ARGV[4]) end

local taken = id ~= '' and not count -- then the time for which the lock waited for its new owner ends here
count = math.max(tonumber(count) or 0, before + 1)
redis.call('HSET', KEYS[1], owner, count)
if id ~= '' then redis.call('HDEL', KEYS[1], id) end
if taken or redis.call('PTTL', KEYS[1]) < tonumber(ARGV[1]) then
  local set = redis.pcall('PEXPIRE', KEYS[1], ARGV[1])
  if type(set) == 'table' and set.err then
    redis.call('HDEL', KEYS[1], owner) -- refused, by an ACL say: a lock without a lease would be immortal
    return set
  end
end
if taken then -- waiters of Redisson sleep for the TTL that they were told, and that may have become shorter
  if ARGV[6] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[7], '0') end
  if ARGV[6] ~= '' then redis.pcall(ARGV[6] == 'BOTH' and 'PUBLISH' or ARGV[6], ARGV[7], '0') end
end
return {1, count, token}
