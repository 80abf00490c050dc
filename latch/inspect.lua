-- Returns the count and the generation. Sent as "latch.look".
-- KEYS[1]  count: string; a missing key means 0
-- KEYS[2]  generation: string, as in count_down.lua
-- Reply    {count, generation}; the generation is 0 if it is unknown
-- Safe to repeat: it only extends the generation's TTL, which keeps that key while any
-- caller waits. As a write, that also fails on a replica.
redis.call('PEXPIRE', KEYS[2], 86400000)
local stored = redis.call('GET', KEYS[1])
if stored and not string.match(stored, '^%-?%d+$') then return redis.error_reply('ERR value is not an integer or out of range') end
return {tonumber(stored or 0), tonumber(redis.call('GET', KEYS[2]) or 0)}
