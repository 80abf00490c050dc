-- Sets the rate and the interval, which constructors then no longer replace.
-- KEYS[1] to KEYS[9]  as in prune.lua
-- KEYS[10] receipt: string, this call's result
-- ARGV[1]  as in twin.lua
-- ARGV[2] to ARGV[4]  as in store.lua
-- Reply    {1, 1 if a limiter without a keep-alive has got one}
-- Idempotent: a duplicate within a minute finds the receipt, and so cannot undo a later
-- change.
if redis.call('PEXPIRE', KEYS[10], 60000) == 1 then return {1, tonumber(redis.call('GET', KEYS[10]))} end
local settings = run('ratelimiter.open', KEYS, K, ARGV, A)
local startsToExpire = settings[1] and ARGV[4] ~= '0' and (tonumber(settings[4] or 0) or 0) <= 0 and 1 or 0
-- This write comes first, so that a user without the SET permission changes nothing.
local ttl = redis.call('PTTL', KEYS[1])
redis.call('SET', KEYS[8], 'other')
if ttl > 0 then redis.call('PEXPIRE', KEYS[8], ttl) end
run('ratelimiter.store', KEYS, K, {settings, ARGV[2], ARGV[3], ARGV[4]}, 0)
redis.call('SET', KEYS[10], startsToExpire, 'PX', 60000)
return {1, startsToExpire}
