-- Completes a transfer: moves the lock from the placeholder ID to a new owner.
-- KEYS[1]  lock: hash, owner -> hold count
-- KEYS[2]  fair queue: list (only with "queue" below)
-- ARGV[1]  lease, ms
-- ARGV[2]  new owner
-- ARGV[3]  placeholder ID
-- ARGV[4]  PUBLISH, SPUBLISH or BOTH; empty: do not publish
-- ARGV[5]  channel
-- ARGV[6]  "queue": notify only the head of the queue, on channel .. head
-- Reply    {1, count}  the new owner has the lock
--          {-1, 0}     the ID does not have the lock
-- Idempotent: a duplicate finds the new owner and only renews its lease.
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
local count = redis.call('HGET', KEYS[1], ARGV[2])
if not count and redis.call('HEXISTS', KEYS[1], ARGV[3]) == 0 then
  redis.call('HDEL', KEYS[1], ARGV[3]) -- no-op write: fails on a replica
  return {-1, 0}
end
-- The lease replaces the transfer's TTL, even a longer one. A duplicate never shortens
-- the TTL, and counts the lease from its own execution.
local lease = tonumber(ARGV[1])
if count then lease = math.max(lease, redis.call('PTTL', KEYS[1])) end
redis.call('PEXPIRE', KEYS[1], lease)
if not count then
  redis.call('HSET', KEYS[1], ARGV[2], '1')
  redis.call('HDEL', KEYS[1], ARGV[3])
  -- Redisson's waiters sleep for the TTL that they last saw, which may now be too long.
  local channel = ARGV[5]
  if ARGV[6] == 'queue' then channel = channel .. (redis.call('LINDEX', KEYS[2], 0) or '') end
  if ARGV[4] == 'BOTH' then redis.pcall('SPUBLISH', channel, '0') end
  if ARGV[4] ~= '' then redis.pcall(ARGV[4] == 'BOTH' and 'PUBLISH' or ARGV[4], channel, '0') end
end
return {1, tonumber(count) or 1}
