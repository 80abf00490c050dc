-- Frees the lock regardless of its owner, and notifies the waiters. A key of another
-- type, or a hash that is not a lock (see check_type.lua), is an error and is kept.
-- KEYS[1]  lock: hash, owner -> hold count
-- ARGV[1]  PUBLISH, SPUBLISH or BOTH
-- ARGV[2]  channel
-- Reply    {1, 0}      freed
--          {0, 0}      the lock was not held
--          {2, error}  freed, but publishing failed
-- Sent only once: a retry could free the lock of the next owner.
local fieldCount = redis.call('HLEN', KEYS[1])
if fieldCount == 0 then
  redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
  return {0, 0}
end
if fieldCount > 1 and redis.call('HEXISTS', KEYS[1], 'mode') == 0 then
  return redis.error_reply('WRONGTYPE the key holds a hash that is not a lock')
end
redis.call('DEL', KEYS[1])
if ARGV[1] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[2], '0') end
local published = redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], '0')
if type(published) == 'table' and published.err then return {2, published.err} end
return {1, 0}
