-- Returns the numbers of free and held permits of a PermitSemaphore. Changes nothing.
-- Sent as "permits.look".
-- KEYS   as in permits_acquire.lua
-- Reply  {free, held}; expired permits count as free
redis.call('ZREM', KEYS[2], '') -- no-op write: fails on a replica
local free = tonumber(run('counter.read', KEYS, K, {}, 0) or 0)
local time = redis.call('TIME')
local expired = redis.call('ZCOUNT', KEYS[2], 0, time[1] * 1000 + math.floor(time[2] / 1000))
return {free + expired, redis.call('ZCARD', KEYS[2]) - expired}
