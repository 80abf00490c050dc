-- Returns the counter and the newest grant, and fails if either key stores other data.
-- Changes nothing.
-- KEYS[1]  counter, as in prune.lua
-- KEYS[2]  log, as in prune.lua
-- Reply    {counter, newest entry, its score}, where each may be nil
local counter, newest = redis.pcall('GET', KEYS[1]), redis.pcall('ZRANGE', KEYS[2], -1, -1, 'WITHSCORES')
local err = type(counter) == 'table' and counter.err or newest.err
if err and not string.find(err, 'WRONGTYPE') then error({err = err}, 0) end
if err or counter and (tonumber(counter) or 0.5) % 1 ~= 0 or newest[1] and #newest[1] ~= (string.byte(newest[1]) or 0) + 5 then
  error('WRONGTYPE the key of the counter or the log stores other data: ' .. KEYS[1] .. ' or ' .. KEYS[2], 0)
end
return {tonumber(counter or ''), newest[1], newest[2]}
