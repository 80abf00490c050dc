-- Deletes the limiter. UNLINK frees a long log in the background.
-- KEYS[1] to KEYS[9]  as in prune.lua
-- KEYS[10] receipt: string, this call's result
-- ARGV[1]  as in twin.lua
-- Reply    {1, 1}  deleted
--          {1, 0}  the limiter did not exist
-- Idempotent: a duplicate within a minute returns the result in the receipt, and so cannot
-- delete later grants.
if redis.call('PEXPIRE', KEYS[10], 60000) == 1 then return {1, tonumber(redis.call('GET', KEYS[10]))} end
local existed = run('ratelimiter.settings', KEYS, K, {}, 0)[1] and 1 or 0
run('ratelimiter.grants', {KEYS[2], KEYS[4]}, 0, {}, 0)
redis.call('SET', KEYS[10], existed, 'PX', 60000)
if run('ratelimiter.twin', KEYS, K, ARGV, A) then
  redis.call('UNLINK', KEYS[1]) -- the twin needs the other keys
else
  redis.call('UNLINK', KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5], KEYS[6], KEYS[7], KEYS[8], KEYS[9])
end
return {1, existed}
