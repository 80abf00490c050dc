-- Returns the count, the generation and the TTL, which it extends for a waiter. Sent as
-- "latch.look".
-- KEYS[1]  count: string; a missing key means 0
-- KEYS[2]  generation: string, as in count_down.lua
-- KEYS[3]  work names, as in count_down.lua (only if ARGV[1] is not 0)
-- ARGV[1]  if the count has a TTL, extend it to this many ms; 0: leave it
-- ARGV[2]  TTL of the generation if the count is missing, ms
-- Reply    {count, generation, TTL in ms}; the generation is 0 if it is unknown, and the
--          TTL is -1 if there is none
-- Safe to repeat: it only sets TTLs, which keeps the keys while any caller waits. As a
-- write, that also fails on a replica.
local stored = run('counter.read', KEYS, K, {}, 0)
-- A user who may not run PTTL can still wait, but does not keep the latch from expiring.
local ttl, keep = stored and tonumber(redis.pcall('PTTL', KEYS[1])) or -1, tonumber(ARGV[1])
redis.call('PEXPIRE', KEYS[2], ttl < 0 and (stored and 86400000 or ARGV[2]) or math.max(ttl, keep, 1))
if ttl >= 0 and ttl < keep then
  ttl = keep
  redis.call('PEXPIRE', KEYS[1], ttl)
  if redis.call('PTTL', KEYS[3]) < ttl then redis.call('PEXPIRE', KEYS[3], ttl) end
end
return {tonumber(stored or 0), tonumber(redis.call('GET', KEYS[2]) or 0), ttl}
