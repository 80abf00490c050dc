-- Creates a semaphore of either type, or adds permits to it. If the semaphore was
-- deleted, permits that are still held count against the new number.
-- KEYS[1]  number of free permits: string
-- KEYS[2]  holders: as in acquire.lua or permits_acquire.lua
-- KEYS[3]  receipt: string, this call's result
-- ARGV[1]  number of permits
-- ARGV[2]  1: entries of the holders are "owner/permits"; 0: each entry is one permit
-- ARGV[3]  PUBLISH, SPUBLISH or BOTH
-- ARGV[4]  channel
-- ARGV[5]  if the semaphore exists, 1: add the permits; 0: change nothing
-- ARGV[6]  permits that a new semaphore gets in addition
-- Reply    {1, 1}  created or added
--          {1, 0}  the semaphore already exists
--          an error if the permits would overflow the 32 bits in which Redisson reads them
-- Idempotent: a duplicate within a minute returns the result in the receipt.
local limit = 2147483647
local overflow = {err = 'ERR the permits would overflow: a semaphore has at most 2147483647 in total, and at least -2147483647 free'}
if redis.call('PEXPIRE', KEYS[3], 60000) == 1 then
  local result = tonumber(redis.call('GET', KEYS[3]))
  return result == -1 and overflow or {1, result}
end
local exists, n = run('counter.read', KEYS, K, {}, 0), tonumber(ARGV[1])
if exists and ARGV[5] == '0' then
  redis.call('SET', KEYS[3], 0, 'PX', 60000)
  return {1, 0}
end

-- If there are more holders than maxRead, each counts as one permit.
local function held(maxRead)
  local holders = redis.call('ZCARD', KEYS[2])
  return ARGV[2] == '1' and holders <= maxRead and run('semaphore.sum', KEYS, K, {'-inf', '+inf'}, 0) or holders
end
local free
if exists then
  free = exists + n
else
  local time = redis.call('TIME')
  redis.call('ZREMRANGEBYSCORE', KEYS[2], 0, time[1] * 1000 + math.floor(time[2] / 1000))
  free = ARGV[6] + n - held(math.huge)
end
-- Held permits count, so that their release needs no check. Adding is frequent, so it reads few
-- holders. For that reason, and because Redisson has no such limit, a semaphore may already be
-- beyond it. A change toward the limit is allowed.
if n > 0 and free + held(100) > limit or n < 0 and free < -limit then
  redis.call('SET', KEYS[3], -1, 'PX', 60000) -- a delayed duplicate might otherwise fit
  return overflow
end

redis.call('SET', KEYS[3], 1, 'PX', 60000)
if exists then
  free = redis.pcall('INCRBY', KEYS[1], ARGV[1]) -- keeps the TTL, unlike Redisson
  if type(free) == 'table' then -- rejected: remove the receipt
    redis.call('DEL', KEYS[3])
    return free
  end
else
  redis.call('SET', KEYS[1], free)
  -- If the holders expired before the counter, their permits would never return.
  if (tonumber(redis.pcall('PTTL', KEYS[2])) or -1) >= 0 then redis.call('PEXPIRE', KEYS[2], 315360000000) end
end
if free > 0 then
  if ARGV[3] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[4], free) end
  redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], ARGV[4], free)
end
return {1, 1}
