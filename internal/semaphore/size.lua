-- Sets the size of a PermitSemaphore. Held permits count toward the size.
-- KEYS[1], KEYS[2]  as in permits_acquire.lua
-- KEYS[3]  receipt: string, exists if this call was already executed
-- ARGV[1]  size
-- ARGV[2]  PUBLISH, SPUBLISH or BOTH
-- ARGV[3]  channel
-- Reply    {1, 0}
-- Idempotent: a duplicate within a minute finds the receipt and changes nothing.
if redis.call('PEXPIRE', KEYS[3], 60000) == 1 then return {1, 0} end
run('counter.read', KEYS, K, {}, 0)
local time = redis.call('TIME')
redis.call('ZREMRANGEBYSCORE', KEYS[2], 0, time[1] * 1000 + math.floor(time[2] / 1000))
local free = tonumber(ARGV[1]) - redis.call('ZCARD', KEYS[2])
local ttl = redis.call('PTTL', KEYS[1])
redis.call('SET', KEYS[1], free)
redis.call('SET', KEYS[3], 0, 'PX', 60000)
if ttl > 0 then redis.call('PEXPIRE', KEYS[1], ttl) end
if free > 0 then
  if ARGV[2] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[3], free) end
  redis.pcall(ARGV[2] == 'BOTH' and 'PUBLISH' or ARGV[2], ARGV[3], free)
end
return {1, 0}
