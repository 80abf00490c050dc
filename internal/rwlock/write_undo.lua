-- Rolls back write_acquire.lua within the same call. No other client has seen the
-- acquire, so nothing is published. A TTL that the acquire extended is not restored.
-- KEYS, ARGV  as in write_acquire.lua; only the writer and the hold count are used
-- Reply       {1, 0}
-- It runs only directly after its acquire, so it is never retried on its own.
if ARGV[3] ~= '0' then
  redis.call('HSET', KEYS[1], ARGV[2], ARGV[3])
else
  redis.call('DEL', KEYS[1]) -- a new writer is the only holder
end
return {1, 0}
