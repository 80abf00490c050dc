-- Deletes the limiter. UNLINK frees a long log in the background.
-- KEYS[1] to KEYS[7]  as in acquire.lua
-- KEYS[8]  receipt: string, this call's result
-- Reply    {1, 1}  deleted
--          {1, 0}  the limiter did not exist
-- Idempotent: a duplicate within a minute returns the result in the receipt, and so cannot
-- delete later grants.
if redis.call('PEXPIRE', KEYS[8], 60000) == 1 then return {1, tonumber(redis.call('GET', KEYS[8]))} end
local existed = redis.call('EXISTS', KEYS[1])
if existed == 1 and not redis.call('HMGET', KEYS[1], 'rate')[1] then
  return redis.error_reply('WRONGTYPE The key stores something other than a rate limiter')
end
redis.call('SET', KEYS[8], existed, 'PX', 60000)
redis.call('UNLINK', KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5], KEYS[6], KEYS[7])
return {1, existed}
