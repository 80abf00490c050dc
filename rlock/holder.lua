-- Returns the owner of the lock. Changes nothing.
-- KEYS[1]  lock: hash, owner -> hold count
-- Reply    {1, owner}, or {0, 0} if the lock is free
redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
if redis.call('HLEN', KEYS[1]) > 1 and redis.call('HEXISTS', KEYS[1], 'mode') == 0 then
  return redis.error_reply('WRONGTYPE the key stores other data: a hash that is not a lock')
end
local owner = redis.call('HKEYS', KEYS[1])[1]
if owner then return {1, owner} end
return {0, 0}
