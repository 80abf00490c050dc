-- Adds the grants that prune.lua is about to remove to the forgotten ones, and returns those
-- that count in the present interval. See "Two intervals" in doc.go.
-- KEYS     as in prune.lua
-- ARGV[1]  the value of KEYS[9]
-- ARGV[2]  the time up to which grants have expired, Unix ms, as text
-- ARGV[3]  number of the oldest entries that will be removed
-- ARGV[4]  permits that will be removed in addition, and ARGV[5] their latest possible time
-- Reply    {permits, the time of the oldest of them in Unix ms}
local longest, cutoff, periods = tonumber(string.match(ARGV[1], '^%d+')), tonumber(ARGV[2]), 16
local groups, permits, oldest = {}, 0, 0
local function add(at, weight)
  local period = math.floor(at / longest * periods)
  local group = groups[period] or {0, 0}
  groups[period] = {math.max(group[1], at), group[2] + weight}
end
for at, weight in string.gmatch(ARGV[1], ';([%d.]+) (%d+)') do
  at, weight = tonumber(at), tonumber(weight)
  if at > cutoff then permits, oldest = permits + weight, permits > 0 and math.min(oldest, at) or at end
  if at > cutoff - longest then add(at, weight) end
end
if ARGV[3] > 0 then
  local entries = redis.call('ZRANGE', KEYS[4], 0, ARGV[3] - 1, 'WITHSCORES')
  for i = 1, #entries, 2 do
    local a, b, c, d = string.byte(entries[i], -4, -1)
    add(tonumber(entries[i + 1]), a + b * 256 + c * 65536 + d * 16777216)
  end
  if ARGV[4] > 0 then add(tonumber(ARGV[5]), ARGV[4]) end
  local text = string.format('%.0f', longest)
  for _, group in pairs(groups) do text = text .. string.format(';%.3f %.0f', group[1], group[2]) end
  redis.call('SET', KEYS[9], text, 'KEEPTTL')
end
return {permits, oldest}
