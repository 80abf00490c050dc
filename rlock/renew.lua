-- Extends the TTL to at least the lease, if the owner holds the lock.
-- KEYS[1]  lock: hash, owner -> hold count
-- ARGV[1]  lease, ms
-- ARGV[2]  owner
-- Reply    {1, ttl ms}  renewed
--          {-1, 0}      the owner's hold is gone
-- Safe to repeat: it never shortens the TTL and never creates the lock.
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
local lease = tonumber(ARGV[1])

if redis.call('HEXISTS', KEYS[1], ARGV[2]) == 0 then
  redis.call('HDEL', KEYS[1], ARGV[2]) -- no-op write: fails on a replica
  return {-1, 0}
end
local ttl = redis.call('PTTL', KEYS[1])
if ttl >= lease then
  -- Setting the TTL again could shorten it: PTTL rounds down on servers that keep
  -- fractions of a millisecond, such as miniredis. Make a no-op write instead, so that a
  -- replica cannot confirm the lease.
  redis.call('HDEL', KEYS[1], '')
  return {1, ttl}
end
redis.call('PEXPIRE', KEYS[1], lease)
return {1, lease}
