-- Returns the stored settings, and fails if the limiter may not be used or created. Changes
-- nothing.
-- KEYS     as in prune.lua
-- ARGV[1]  as in twin.lua
-- Reply    as in settings.lua
local settings = run('ratelimiter.settings', KEYS, K, {}, 0)
-- If Java or an older version has created both twins, the one without braces stays in use.
if (not settings[1] or string.sub(ARGV[1], 1, 1) ~= '{') and run('ratelimiter.twin', KEYS, K, ARGV, A) then
  error('WRONGTYPE the rate limiter ' .. ARGV[1] .. ' exists, and names that differ only by braces share their grants', 0)
end
if not settings[1] then run('ratelimiter.grants', {KEYS[2], KEYS[4]}, 0, {}, 0) end
return settings
