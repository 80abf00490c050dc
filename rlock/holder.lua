-- Returns the owner of the lock. Changes nothing.
-- KEYS[1]  lock: hash, owner -> hold count
-- Reply    {1, owner}, or {0, 0} if the lock is free
redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
if redis.call('HLEN', KEYS[1]) > 1 then -- a read/write lock, or data that may be too large to list
  local checked = run('data.check', {KEYS[1]}, 0, {'some', ''}, 0)
  if checked.err then return checked end
end
local owner = redis.call('HKEYS', KEYS[1])[1]
if owner then return {1, owner} end
return {0, 0}
