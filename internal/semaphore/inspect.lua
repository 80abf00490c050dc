-- Returns the number of free permits and the number that holdfast clients hold. Changes
-- nothing. Sent as "semaphore.look".
-- KEYS     as in acquire.lua
-- ARGV[1]  1: count the held permits, which reads every holder; 0: report them as 0
-- Reply    {free, held}; expired permits count as free
redis.call('ZREM', KEYS[2], '') -- no-op write: fails on a replica
local free = tonumber(run('counter.read', KEYS, K, {}, 0) or 0)
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local expired = run('semaphore.sum', KEYS, K, {'-inf', now}, 0)
return {free + expired, ARGV[1] == '1' and run('semaphore.sum', KEYS, K, {'(' .. now, '+inf'}, 0) or 0}
