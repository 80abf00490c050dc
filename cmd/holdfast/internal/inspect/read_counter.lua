-- Reads the state of a semaphore or a latch. It writes nothing.
--
-- KEYS[1]  string: the free permits of a semaphore, or the count of a latch
-- KEYS[2]  semaphore holders: sorted set of <owner>/<permits> -> deadline; KEYS[1] if
--          the name cannot have auxiliary keys
-- KEYS[3]  permits with IDs: sorted set of 16-byte ID -> deadline
-- KEYS[4]  the latch generation, which exists for a day after the latch has opened
--
-- Returns {value or '', {holder, deadline, ...}, {ID, deadline, ...}, number of omitted
-- holders, 1 if KEYS[4] exists, now}. Times are Unix times in ms. Of each sorted set,
-- the 1000 members that expire first are returned.
local value = ''
local kind = redis.call('TYPE', KEYS[1]).ok
if kind == 'string' and redis.call('STRLEN', KEYS[1]) <= 20 then value = redis.call('GET', KEYS[1]) end
if kind ~= 'none' and value == '' or KEYS[2] == KEYS[1] then return {value, {}, {}, 0, 0, 0} end
local members, omitted = {}, 0
for i = 2, 3 do
  members[i] = {}
  if redis.call('TYPE', KEYS[i]).ok == 'zset' then
    members[i] = redis.call('ZRANGE', KEYS[i], 0, 999, 'WITHSCORES')
    omitted = math.max(omitted, redis.call('ZCARD', KEYS[i]) - 1000)
  end
end
local time = redis.call('TIME')
return {value, members[2], members[3], omitted, redis.call('EXISTS', KEYS[4]), time[1] * 1000 + math.floor(time[2] / 1000)}
