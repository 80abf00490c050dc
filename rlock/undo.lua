-- Rolls back an acquire within the same call. No other client has seen the acquire, so
-- nothing is published. If the acquire extended an existing hold's TTL, that stays.
-- KEYS[1]  lock: hash, owner -> hold count
-- ARGV[1]  lease, ms (unused)
-- ARGV[2]  owner
-- ARGV[3]  hold count before the acquire
-- Reply    {1, 0}
-- Idempotent: it restores the given count.
if ARGV[3] == '0' then
  redis.call('HDEL', KEYS[1], ARGV[2]) -- the only field, so the key is deleted
else
  redis.call('HSET', KEYS[1], ARGV[2], ARGV[3])
end
return {1, 0}
