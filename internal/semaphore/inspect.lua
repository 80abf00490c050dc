-- Returns the number of free permits and the number that holdfast clients hold. Changes
-- nothing. Sent as "semaphore.look".
-- KEYS   as in acquire.lua
-- Reply  {free, held}; expired permits count as free
redis.call('ZREM', KEYS[2], '') -- no-op write: fails on a replica
local free = tonumber(run('counter.read', KEYS, K, {}, 0) or 0)
local time, held = redis.call('TIME'), 0
local now, entries = time[1] * 1000 + math.floor(time[2] / 1000), redis.call('ZRANGE', KEYS[2], 0, -1, 'WITHSCORES')
for i = 1, #entries, 2 do
  local n = tonumber(string.match(entries[i], '/(%d+)$'))
  if tonumber(entries[i + 1]) <= now then free = free + n else held = held + n end
end
return {free, held}
