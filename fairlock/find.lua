-- Reports whether the owner holds the lock or is in its queue.
-- KEYS     as in release.lua
-- ARGV[1]  owner
-- Reply    {1, 0}   it holds the lock or is queued
--          {-1, 0}  neither
-- Idempotent: it changes nothing.
redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
local found = redis.call('HGET', KEYS[1], ARGV[1]) or redis.call('ZSCORE', KEYS[3], ARGV[1])
return {found and 1 or -1, 0}
