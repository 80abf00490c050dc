-- Stores a rate and an interval, and keeps the grants and the type.
-- KEYS     as in prune.lua
-- ARGV[1]  the reply of settings.lua
-- ARGV[2]  rate
-- ARGV[3]  interval, ms
-- ARGV[4]  keep-alive, ms; 0: keep the stored one
-- Reply    the new settings, as in settings.lua
local settings = ARGV[1]
local perClient, interval = settings[3] == '1', tonumber(ARGV[3])
local old, free = tonumber(settings[1] or ''), run('ratelimiter.grants', {KEYS[2], KEYS[4]}, 0, {}, 0)[1]
local keepAlive = tonumber(ARGV[4] ~= '0' and ARGV[4] or settings[4] or 0) or 0
if keepAlive > 0 then keepAlive = math.max(keepAlive, interval) end
redis.call('HSET', KEYS[1], 'rate', ARGV[2], 'interval', ARGV[3], 'keepAliveTime', keepAlive, 'type', settings[3] or '0')
if old and old < 1e15 and free then
  -- The counter may become negative. Clamped to 0, it would keep the old rate under load.
  redis.call('SET', KEYS[2], free + ARGV[2] - old, 'KEEPTTL')
elseif free then
  redis.call('DEL', KEYS[2]) -- it belongs to an unknown rate, so prune.lua recounts it
end
if keepAlive > 0 then
  local ttl = math.max(keepAlive, interval + 1, redis.call('PTTL', KEYS[9]))
  for _, i in ipairs({1, 2, 3, 4, 5, 6, 8}) do redis.call('PEXPIRE', KEYS[i], ttl) end
elseif perClient then
  for _, i in ipairs({3, 5, 6}) do redis.call('PEXPIRE', KEYS[i], interval + 1) end
end
return {ARGV[2], ARGV[3], settings[3] or '0', keepAlive}
