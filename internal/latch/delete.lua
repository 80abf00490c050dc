-- Deletes the latch and notifies the waiters.
-- KEYS     as in count_down.lua
-- ARGV[1]  PUBLISH, SPUBLISH or BOTH
-- ARGV[2]  channel
-- ARGV[3]  unused
-- ARGV[4]  next generation, 13 digits
-- ARGV[5]  TTL of the generation, ms
-- Reply    {1, 1}      deleted
--          {1, 0}      the latch did not exist
--          {2, error}  deleted, but publishing failed
-- Idempotent: a duplicate within a minute returns the result in the receipt.
if redis.call('PEXPIRE', KEYS[2], 60000) == 1 then return {1, tonumber(redis.call('GET', KEYS[2]))} end
local stored = run('counter.read', KEYS, K, {}, 0)
-- Store the receipt first, so that a user without the SET permission deletes nothing.
redis.call('SET', KEYS[2], stored and 1 or 0, 'PX', 60000)
redis.call('DEL', KEYS[1], KEYS[4])
if not stored then return {1, 0} end
redis.call('SET', KEYS[3], ARGV[4], 'PX', ARGV[5])
-- Publish 0. Redisson publishes 1 here, which leaves its waiters waiting.
if ARGV[1] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[2], '0') end
local published = redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], '0')
if type(published) == 'table' and published.err then return {2, published.err} end
return {1, 1}
