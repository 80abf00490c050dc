-- Fails if the key holds something other than a lock. A lock's hash has either a single
-- field (the owner) or a "mode" field. Changes nothing. Sent as "rlock.other".
-- KEYS[1]  lock: hash, owner -> hold count
-- Reply    {1, 0} if the key is a lock or does not exist, otherwise an error
if redis.call('HLEN', KEYS[1]) > 1 and redis.call('HEXISTS', KEYS[1], 'mode') == 0 then
  return redis.error_reply('WRONGTYPE the key holds a hash that is not a lock')
end
return {1, 0}
