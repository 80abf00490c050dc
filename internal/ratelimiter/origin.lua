-- Reports whether a constructor may store its quota, and records it as the origin if so. See
-- "The origin of the rate" in doc.go.
-- KEYS     as in prune.lua
-- ARGV[1]  the reply of settings.lua for a limiter that exists
-- ARGV[2]  the constructor's quota, "<rate>/<interval>"
-- ARGV[3]  true: WithRateUpdate was given
-- Reply    {true if it may, true if the script wrote}
local settings, own = ARGV[1], ARGV[2]
local stored, found = settings[1] .. '/' .. settings[2], redis.call('GET', KEYS[8])
local origin = 'other'
if ARGV[3] or found == stored then
  origin = own
elseif not found and settings[3] == '1' then
  origin = false -- only Java creates a per-client limiter
elseif not found then
  -- Only holdfast's entries have a printable ID, and so this limiter is from an older version.
  local newest = run('ratelimiter.grants', {KEYS[2], KEYS[4]}, 0, {}, 0)[2] or ''
  if string.match(string.sub(newest, 1, -5), '^\16[%w_-]+$') then origin = stored == own and own end
end
-- Unless the quota changes, a later attempt can record this, so a full Redis fails no refusal.
local call = origin == own and stored ~= own and redis.call or redis.pcall
if origin ~= found then call('SET', KEYS[8], origin, 'KEEPTTL') end
return {origin == own, origin ~= found}
