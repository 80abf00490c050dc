-- Gives the application's data its own TTL back, after leave.lua has removed it.
-- KEYS[1]  the former lock
-- ARGV[1]  TTL, ms
-- Reply    {1, 0}
-- Sent only once. Even if it is delayed, it changes no lease, so it cannot end the hold of
-- a later owner.
local ttl = redis.call('PTTL', KEYS[1])
if ttl == -1 or ttl >= 1e12 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return {1, 0}
