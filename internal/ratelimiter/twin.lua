-- Reports whether the twin, whose name differs by enclosing braces, is a rate limiter. A twin
-- that cannot be read counts as missing. Changes nothing.
-- KEYS[1]  as in prune.lua
-- ARGV[1]  the twin's key without the prefix that a hook may have added; empty: it has none
-- Reply    true or false
if ARGV[1] == '' then return false end
local ownLength = #ARGV[1] + (string.sub(ARGV[1], 1, 1) == '{' and -2 or 2)
local twin = string.sub(KEYS[1], 1, -ownLength - 1) .. ARGV[1]
-- An ACL need not permit the twin. From Redis 7.0, this keeps it out of ACL LOG.
if redis.acl_check_cmd and select(2, pcall(redis.acl_check_cmd, 'HLEN', twin)) == false then return false end
local ok, settings = pcall(run, 'ratelimiter.settings', {twin}, 0, {}, 0)
return ok and settings[1] ~= false
