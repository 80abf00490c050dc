-- Acquires or renews permits of a Semaphore, and reclaims expired permits.
-- KEYS[1]  number of free permits: string
-- KEYS[2]  holders: sorted set, "owner/permits" -> expiry, Unix ms (not in Redisson)
-- ARGV[1]  lease, ms
-- ARGV[2]  "owner/permits"
-- ARGV[3]  initial permits, used if the semaphore does not exist; 0: none
-- ARGV[4]  1: only renew; 2: acquire, and also report the size
-- ARGV[5]  PUBLISH, SPUBLISH or BOTH
-- ARGV[6]  channel
-- Reply    {1, n}   acquired; n permits are left
--          {1, ms}  renewed for at least ms
--          {0, ms}  too few are free; try again after ms (-1: no lease will expire)
--          {0, ms, 2}  likewise, and the semaphore has fewer permits in total
--          {0, -2}  the semaphore does not exist
--          {-1, 0}  the hold to renew is gone
--          {status, n or ms, 0 or 2, size}  one of the above with the semaphore's size, if
--                   requested; a size that cannot be determined is reported as ARGV[3]
-- Idempotent: permits are deducted only when the holder's entry is added.
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
local holder, renewOnly = ARGV[2], ARGV[4] == '1'
local n = tonumber(string.match(holder, '/(%d+)$'))
local stored = run('counter.read', KEYS, K, {}, 0)
local free = tonumber(stored or nil)
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local expiry = now + ARGV[1]
-- No-op write: allows ZADD when Redis is out of memory.
if renewOnly then redis.call('ZREM', KEYS[2], '') end
-- If enough permits are free, skip ZSCORE: the ZADD below detects a duplicate.
local enough = free and free >= n and not renewOnly
-- If the semaphore was deleted, a renewal reports the hold as gone but keeps the entry.
-- The holder trusts its permits until the reply arrives, so a caller that recreates the
-- semaphore must count them. The holder then releases them. A delayed duplicate of its
-- acquire gets the same reply as the original.
local held = not enough and (free or not renewOnly) and redis.call('ZSCORE', KEYS[2], holder)
if held then redis.call('ZADD', KEYS[2], 'GT', expiry, holder) end

-- Reclaim expired entries: one batch of 100, or as many batches as the caller needs. A renewal
-- that finds no hold reclaims nothing, because the entries may be those of a twin.
local reclaimed = 0
repeat
  local expired = renewOnly and not held and {} or redis.call('ZRANGEBYSCORE', KEYS[2], '0', now, 'LIMIT', '0', '100')
  if #expired > 0 then
    local permits = 0
    for i = 1, #expired do permits = permits + tonumber(string.match(expired[i], '/(%d+)$')) end
    -- No-op write: if ZREM is not permitted, fail before counting the permits as free.
    redis.call('ZREM', KEYS[2], '')
    if free then free = redis.call('INCRBY', KEYS[1], permits) end
    redis.call('ZREM', KEYS[2], unpack(expired))
    reclaimed = reclaimed + permits
  end
until #expired < 100 or held or renewOnly or free and free >= n or not free and ARGV[3] == '0'

local reply
if held then
  reply = {1, renewOnly and tonumber(ARGV[1]) or math.max(free or 0, 0)}
elseif renewOnly then
  reply = {-1, 0}
else
  if not free and ARGV[3] ~= '0' then
    free = tonumber(ARGV[3])
    for _, entry in ipairs(redis.call('ZRANGE', KEYS[2], 0, -1)) do free = free - tonumber(string.match(entry, '/(%d+)$')) end
    redis.call('SET', KEYS[1], free)
  end
  if free and free >= n then
    if redis.call('ZADD', KEYS[2], 'GT', expiry, holder) == 1 then -- 0: a duplicate call
      free = redis.pcall('DECRBY', KEYS[1], n)
      if type(free) == 'table' then -- rejected: roll back the entry
        redis.call('ZREM', KEYS[2], holder)
        return free
      end
    end
    reply = {1, free}
  else
    local nextExpiry = redis.call('ZRANGE', KEYS[2], 0, 0, 'WITHSCORES')[2]
    reply = {0, not free and -2 or nextExpiry and math.max(tonumber(nextExpiry) - now, 0) or -1}
    if free and n > 1 then
      -- Every holder has at least one permit, so n - free holders show that n can fit.
      -- Beyond 500 holders the total is extrapolated, which only affects the order.
      local sample, permits = redis.call('ZRANGE', KEYS[2], 0, math.min(n - free, 500) - 1), 0
      for _, entry in ipairs(sample) do permits = permits + tonumber(string.match(entry, '/(%d+)$')) end
      if #sample == 500 then permits = permits * redis.call('ZCARD', KEYS[2]) / 500 end
      if free + permits < n then reply[3] = 2 end
    end
    redis.call('ZREM', KEYS[2], holder) -- no-op write: fails on a replica
  end
end
-- WithIdleExpiry gives the holders a TTL that ends a minute after the counter's. That
-- covers a short first lease. Otherwise extend it, in case this client lacks the option.
-- If the counter has no TTL any more, extend it to ten years.
if renewOnly or reclaimed > 0 or not stored or expiry - now > 60000 then
  local ttl = tonumber(redis.pcall('PTTL', KEYS[2])) or -1 -- PTTL may be forbidden
  if ttl >= 0 then
    local counter = redis.call('PTTL', KEYS[1])
    local needed = counter == -1 and 315360000000 or math.max(counter, reply[1] == 1 and expiry - now or 0) + 60000
    if counter ~= -2 and ttl < needed then redis.call('PEXPIRE', KEYS[2], needed) end
  end
end
-- The size is the free permits plus those of the recorded holders. Adding up 1,000 holders
-- or more would block Redis for too long.
if ARGV[4] == '2' and free then
  local holders, size = redis.pcall('ZRANGE', KEYS[2], 0, 999), tonumber(ARGV[3])
  if not holders.err and #holders < 1000 then
    size = free
    for _, entry in ipairs(holders) do size = size + (tonumber(string.match(entry, '/(%d+)$')) or 0) end
  end
  reply = {reply[1], reply[2], reply[3] or 0, size}
end
-- Waiters are notified of reclaimed permits, and of a semaphore that this call created.
if (reclaimed > 0 or not stored) and free and free > 0 then
  if ARGV[5] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[6], free) end
  redis.pcall(ARGV[5] == 'BOTH' and 'PUBLISH' or ARGV[5], ARGV[6], free)
end
return reply
