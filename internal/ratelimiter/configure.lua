-- Applies a constructor's quota: it creates a missing limiter, and replaces a different quota
-- if origin.lua allows that.
-- KEYS     as in prune.lua
-- ARGV[1] to ARGV[4]  as in store.lua
-- ARGV[5]  true: WithRateUpdate was given
-- Reply    {the settings afterwards, true if the script wrote}
local settings, own = ARGV[1], ARGV[2] .. '/' .. ARGV[3]
if not settings[1] then
  redis.call('SET', KEYS[8], own)
  return {run('ratelimiter.store', KEYS, K, ARGV, A), true}
end
local origin = run('ratelimiter.origin', KEYS, K, {settings, own, ARGV[5]}, 0)
if not origin[1] or settings[1] == ARGV[2] and settings[2] == ARGV[3] then return {settings, origin[2]} end
if tonumber(ARGV[3]) < tonumber(settings[2]) and settings[3] == '0' then
  local longest, groups = string.match(redis.call('GET', KEYS[9]) or '0', '^(%d+)(.*)')
  longest = string.format('%.0f', math.min(math.max(tonumber(longest), tonumber(settings[2])), 1e12))
  redis.call('SET', KEYS[9], longest .. groups, 'PX', longest)
end
return {run('ratelimiter.store', KEYS, K, ARGV, A), true}
