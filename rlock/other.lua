-- Other: find out whether the key has something else than a lock. A lock's hash has one field, its owner, or else a mode.
-- KEYS[1]  name                hash: owner -> hold count
-- returns  {1, 0} it does not; an error if it does
if redis.call('HLEN', KEYS[1]) > 1 and redis.call('HEXISTS', KEYS[1], 'mode') == 0 then
  return redis.error_reply('WRONGTYPE the key holds a hash that is not a lock')
end
return {1, 0}
