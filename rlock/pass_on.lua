-- Moves the lock from its owner to a placeholder ID that no client trusts or renews,
-- without freeing it. Used for transfers, the minimum hold time and the lock delay.
-- KEYS[1]  lock: hash, owner -> hold count
-- KEYS[2]  fair queue: list (only with "queue" below)
-- ARGV[1]  owner
-- ARGV[2]  placeholder ID
-- ARGV[3]  lease, ms
-- ARGV[4]  "most", "least" or "exact": the lease is a bound for the TTL, or the TTL itself
-- ARGV[5]  PUBLISH, SPUBLISH or BOTH; empty: do not publish
-- ARGV[6]  channel
-- ARGV[7]  "queue": notify waiters in the queue, each on channel .. owner
--          "write": the owner is the writer of a read/write lock
-- Reply    {1, -1}  the ID has the lock
--          {-1, 0}  neither the owner nor the ID has it
--          {3, ttl} released instead, because other data would expire with the ID's lease
-- Idempotent: a duplicate finds the ID and changes nothing.
if not string.match(ARGV[3], '^[1-9]%d*$') or #ARGV[3] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[3])
end
if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then
  redis.call('HDEL', KEYS[1], ARGV[1]) -- no-op write: fails on a replica
  if redis.call('HEXISTS', KEYS[1], ARGV[2]) == 1 then return {1, -1} end
  return {-1, 0}
end
if redis.call('HLEN', KEYS[1]) > 1 then
  local left = run('data.leave', {KEYS[1]}, 0, {ARGV[1], 'all', ''}, 0)
  if left[1] == 3 then return left end
end
local lease, bound, ttl = tonumber(ARGV[3]), ARGV[4], redis.call('PTTL', KEYS[1])
-- Fields besides the mode and the writer are the writer's own reads, which rely on the TTL.
if ARGV[7] == 'write' and redis.call('HLEN', KEYS[1]) > 2 then bound = 'least' end
if ttl >= 0 and bound ~= 'exact' then
  lease = math.max(1, bound == 'most' and math.min(lease, ttl) or math.max(lease, ttl))
end
redis.call('PEXPIRE', KEYS[1], lease) -- first: allowed when Redis is out of memory
redis.call('HSET', KEYS[1], ARGV[2], '1')
redis.call('HDEL', KEYS[1], ARGV[1])
if ARGV[5] == '' then return {1, -1} end
local function notify(channel, message)
  if ARGV[5] == 'BOTH' then redis.pcall('SPUBLISH', channel, message) end
  redis.pcall(ARGV[5] == 'BOTH' and 'PUBLISH' or ARGV[5], channel, message)
end
-- Redisson's waiters sleep for the TTL that they last saw, which may now be too long. A lock
-- delay can end by expiry, after the first of them has given up, so it wakes them all.
local isDelay = ARGV[4] == 'exact'
if ARGV[7] == 'queue' then
  local waiters = redis.call('LRANGE', KEYS[2], '0', isDelay and '127' or '0')
  notify(ARGV[6] .. (waiters[1] or ''), '0')
  for i = 2, #waiters do
    local mayBeRedisson = string.sub(waiters[i], 15, 15) == '4' -- the version of its UUID
    if mayBeRedisson then notify(ARGV[6] .. waiters[i], '0') end
  end
else
  notify(ARGV[6], '0') -- wakes one waiter in each process, even if it is not asleep yet
  if isDelay then notify(ARGV[6], '1') end -- wakes all that are asleep
end
return {1, -1}
