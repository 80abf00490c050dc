-- Reports whether the twin, whose name differs by enclosing braces, is a rate limiter. A twin
-- that cannot be read counts as missing. Changes nothing.
-- KEYS[1]  as in prune.lua
-- ARGV[1]  the twin's key without the prefix that a hook may have added; empty: it has none
-- Reply    true or false
if ARGV[1] == '' then return false end
local ownLength = #ARGV[1] + (string.sub(ARGV[1], 1, 1) == '{' and -2 or 2)
local ok, settings = pcall(run, 'ratelimiter.settings', {string.sub(KEYS[1], 1, -ownLength - 1) .. ARGV[1]}, 0, {}, 0)
return ok and settings[1] ~= false
