-- Releases permits of a Semaphore, and notifies the waiters.
-- KEYS     as in acquire.lua
-- ARGV[1]  "owner/permits"
-- ARGV[2]  PUBLISH, SPUBLISH or BOTH; empty: do not publish
-- ARGV[3]  channel
-- Reply    {1, 0}      released
--          {-1, 0}     the hold or the semaphore is gone
--          {2, error}  released, but publishing failed
-- Idempotent: the permits are returned only when the holder's entry is removed.
if redis.call('ZREM', KEYS[2], ARGV[1]) == 0 or redis.call('EXISTS', KEYS[1]) == 0 then return {-1, 0} end
local free = redis.pcall('INCRBY', KEYS[1], string.match(ARGV[1], '/(%d+)$'))
if type(free) == 'table' then
  -- Rejected. Restore the entry as expired, so that the next acquire reclaims it.
  redis.call('ZADD', KEYS[2], 1, ARGV[1])
  run('counter.read', KEYS, K, {}, 0) -- explains other data
  return free
end
if ARGV[2] == '' or free <= 0 then return {1, 0} end
if ARGV[2] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[3], free) end
local published = redis.pcall(ARGV[2] == 'BOTH' and 'PUBLISH' or ARGV[2], ARGV[3], free)
if type(published) == 'table' and published.err then return {2, published.err} end
return {1, 0}
