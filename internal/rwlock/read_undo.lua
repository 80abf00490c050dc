-- Rolls back read_acquire.lua within the same call. No other client has seen the acquire,
-- so nothing is published. TTLs that the acquire extended are not restored.
-- KEYS, ARGV  as in read_acquire.lua; only the reader and the hold count are used
-- Reply       {1, 0}
-- Idempotent: it restores the given count.
if ARGV[3] ~= '0' then
  redis.call('HSET', KEYS[1], ARGV[2], ARGV[3])
  return {1, 0}
end
redis.call('HDEL', KEYS[1], ARGV[2])
redis.call('DEL', KEYS[2])
-- If only the "mode" field remains, the lock is free.
if redis.call('HLEN', KEYS[1]) == 1 then redis.call('DEL', KEYS[1]) end
return {1, 0}
