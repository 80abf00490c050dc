-- Returns the TTL of one side of the lock and one owner's hold count. Changes nothing. A
-- hash without a mode is a plain lock, which blocks both sides, so both count as held.
-- KEYS[1]  lock: hash, as in read_acquire.lua
-- ARGV[1]  "read" or "write"
-- ARGV[2]  owner, may be empty
-- Reply    {ttl ms, count}; ttl is -2 if that side is free, -1 if it has no TTL
local values = redis.call('HMGET', KEYS[1], 'mode', ARGV[2])
-- In write mode, any field other than the mode and the writer is a reader.
if values[1] and values[1] ~= ARGV[1] and not (ARGV[1] == 'read' and redis.call('HLEN', KEYS[1]) > 2) then return {-2, 0} end
return {redis.call('PTTL', KEYS[1]), tonumber(values[2]) or 0}
