-- Frees the lock regardless of its owner, and notifies the waiters. It deletes any hash, so
-- it must run within otherdata/guard.lua.
-- KEYS[1]  lock: hash, owner -> hold count
-- ARGV[1]  PUBLISH, SPUBLISH or BOTH
-- ARGV[2]  channel
-- Reply    {1, 0}      freed
--          {0, 0}      the lock was not held
--          {2, error}  freed, but publishing failed
-- Sent only once: a retry could free the lock of the next owner.
if redis.call('HLEN', KEYS[1]) == 0 then
  redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
  return {0, 0}
end
redis.call('DEL', KEYS[1])
if ARGV[1] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[2], '0') end
local published = redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], '0')
if type(published) == 'table' and published.err then return {2, published.err} end
return {1, 0}
