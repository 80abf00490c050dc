-- Reads what clients have recorded about a recovery delay; see script/witness. It
-- writes nothing.
--
-- KEYS[1]  the marker
--
-- Returns {end of the delay, when it last could not start, now}, as Unix times in ms. The
-- first two are 0 if they are not recorded.
local fields, time = redis.call('HMGET', KEYS[1], 'until', 'due'), redis.call('TIME')
return {tonumber(fields[1]) or 0, tonumber(fields[2]) or 0, time[1] * 1000 + math.floor(time[2] / 1000)}
