-- Returns the stored settings, and fails if the key stores other data. Changes nothing.
-- KEYS[1]  as in prune.lua
-- Reply    {rate, interval, type, keep-alive} as text, where each may be false; the rate is
--          false only if there is no limiter
local settings = redis.pcall('HMGET', KEYS[1], 'rate', 'interval', 'type', 'keepAliveTime')
if settings.err then
  if not string.find(settings.err, 'WRONGTYPE') then error(settings, 0) end
else
  local fields = redis.call('HLEN', KEYS[1])
  if fields == 0 or fields == (settings[4] and 4 or 3) and
      string.match((settings[1] or '') .. ' ' .. (settings[2] or '') .. ' ' .. (settings[3] or ''), '^%-?%d+ %-?%d+ [01]$') then
    return settings
  end
end
error('WRONGTYPE the key stores other data, not a rate limiter', 0)
