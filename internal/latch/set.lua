-- Sets the count if the latch does not exist.
-- KEYS     as in count_down.lua
-- ARGV[1]  PUBLISH, SPUBLISH or BOTH
-- ARGV[2]  channel
-- ARGV[3]  count
-- ARGV[4]  next generation, 13 digits
-- ARGV[5]  TTL of the generation, ms
-- ARGV[6]  idle time, ms; 0: the latch does not expire
-- Reply    {1, 1}  set
--          {1, 0}  the latch already has a count
-- Idempotent: a duplicate within a minute returns the result in the receipt.
if redis.call('PEXPIRE', KEYS[2], 60000) == 1 then return {1, tonumber(redis.call('GET', KEYS[2]))} end
local stored = run('counter.read', KEYS, K, {}, 0)
redis.call('SET', KEYS[2], stored and 0 or 1, 'PX', 60000)
if stored then
  local ttl = ARGV[6] ~= '0' and redis.call('PTTL', KEYS[1]) or -1
  if ttl >= 0 and ttl < tonumber(ARGV[6]) then -- this call is a use too
    redis.call('PEXPIRE', KEYS[3], ARGV[6])
    redis.call('PEXPIRE', KEYS[1], ARGV[6])
    redis.call('PEXPIRE', KEYS[4], ARGV[6])
  end
  return {1, 0}
end
if ARGV[6] == '0' then redis.call('SET', KEYS[1], ARGV[3]) else redis.call('SET', KEYS[1], ARGV[3], 'PX', ARGV[6]) end
redis.call('DEL', KEYS[4])
-- The new generation shows earlier waiters that their count reached 0 or was lost.
redis.call('SET', KEYS[3], ARGV[4], 'PX', ARGV[5])
if ARGV[1] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[2], '1') end
redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], '1')
return {1, 1}
