-- Holder: tell who has the lock.
-- KEYS[1]  name                hash: owner -> hold count
-- returns  {1, owner}; {0, 0} it is free
redis.call('HDEL', KEYS[1], '') -- changes nothing; a replica must not answer for the lock
if redis.call('HLEN', KEYS[1]) > 1 and redis.call('HEXISTS', KEYS[1], 'mode') == 0 then
  return redis.error_reply('WRONGTYPE the key holds a hash that is not a lock')
end
local owner = redis.call('HKEYS', KEYS[1])[1]
if owner then return {1, owner} end
return {0, 0}
