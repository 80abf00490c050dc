-- Returns the lock's TTL and one owner's hold count. Changes nothing.
-- KEYS[1]  lock: hash, owner -> hold count
-- ARGV[1]  owner, may be empty
-- Reply    {ttl ms, count}; ttl is -2 if the lock is free, -1 if it has no TTL
local count = redis.call('HGET', KEYS[1], ARGV[1])
return {redis.call('PTTL', KEYS[1]), tonumber(count) or 0}
