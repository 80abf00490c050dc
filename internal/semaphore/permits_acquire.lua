-- Acquires or renews permits of a PermitSemaphore. An acquire also reclaims expired
-- permits.
-- KEYS[1]  number of free permits: string
-- KEYS[2]  holders: sorted set, 16-byte permit ID -> expiry, Unix ms
-- ARGV[1]  lease, ms
-- ARGV[2]  permit IDs, concatenated
-- ARGV[3]  initial permits, used if the semaphore does not exist; 0: none
-- ARGV[4]  1: only renew; 2: acquire, and also report the size
-- ARGV[5]  PUBLISH, SPUBLISH or BOTH
-- ARGV[6]  channel
-- Reply    {1, n}   acquired; n permits are left
--          {1, ms}  renewed for at least ms
--          {0, ms}  too few are free; try again after ms (-1: no lease will expire)
--          {0, ms, 2}  likewise, and the semaphore has fewer permits in total
--          {0, -2}  the semaphore does not exist
--          {-1, 0}  at least one of the permits to renew is gone
--          {status, n or ms, 0 or 2, size}  one of the above with the semaphore's size, if
--                   requested; a size that cannot be determined is reported as ARGV[3]
-- Idempotent: only IDs that are newly added are deducted from the free permits.
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
local n, renewOnly = #ARGV[2] / 16, ARGV[4] == '1'
local stored = run('counter.read', KEYS, K, {}, 0)
local free = tonumber(stored or nil)
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local expiry = now + ARGV[1]
-- No-op write: allows ZADD when Redis is out of memory.
if renewOnly then redis.call('ZREM', KEYS[2], '') end

-- Count the IDs that already exist. A renewal checks all of them. An acquire checks the
-- first, to detect a duplicate call, unless it wants one permit and one is free. In that
-- case the ZADD below detects the duplicate.
local existing = 0
for i = 1, renewOnly and #ARGV[2] or n == 1 and free and free > 0 and 0 or 16, 16 do
  if redis.call('ZSCORE', KEYS[2], string.sub(ARGV[2], i, i + 15)) then existing = existing + 1 end
end
if renewOnly and existing < n then return {-1, 0} end
if existing > 0 then
  for i = 1, #ARGV[2], 16 do redis.call('ZADD', KEYS[2], 'XX', 'GT', expiry, string.sub(ARGV[2], i, i + 15)) end
  local ttl = redis.call('PTTL', KEYS[2])
  if ttl >= 0 and redis.call('PTTL', KEYS[1]) == -1 then
    -- Redisson can remove the counter's TTL and leave that of the holders. Extend the
    -- latter to ten years.
    redis.call('PEXPIRE', KEYS[2], 315360000000)
  elseif ttl >= 0 and ttl < expiry - now then -- as for an acquire, below
    redis.call('PEXPIRE', KEYS[2], ARGV[1])
    if redis.call('PTTL', KEYS[1]) < expiry - now then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
  end
  return {1, renewOnly and tonumber(ARGV[1]) or math.max(free or 0, 0)}
end

-- Reclaim expired permits: one batch of 100, or as many batches as the caller needs.
local reclaimed = 0
repeat
  local expired = redis.call('ZRANGEBYSCORE', KEYS[2], '0', now, 'LIMIT', '0', '100')
  if #expired > 0 then
    -- No-op write: if ZREM is not permitted, fail before counting the permits as free.
    redis.call('ZREM', KEYS[2], '')
    if free then free = redis.call('INCRBY', KEYS[1], #expired) end
    redis.call('ZREM', KEYS[2], unpack(expired))
    reclaimed = reclaimed + #expired
  end
until #expired < 100 or free and free >= n or not free and ARGV[3] == '0'
if not free and ARGV[3] ~= '0' then
  free = tonumber(ARGV[3]) - redis.call('ZCARD', KEYS[2])
  redis.call('SET', KEYS[1], free)
end

local reply
if free and free >= n then
  local added = 0 -- a delayed duplicate may find some of its IDs
  for i = 1, #ARGV[2], 16 do added = added + redis.call('ZADD', KEYS[2], 'GT', expiry, string.sub(ARGV[2], i, i + 15)) end
  free = redis.pcall('DECRBY', KEYS[1], added)
  if type(free) == 'table' then -- rejected: roll back the entries
    for i = 1, #ARGV[2], 16 do redis.call('ZREM', KEYS[2], string.sub(ARGV[2], i, i + 15)) end
    return free
  end
  -- As in Redisson, the holders expire with the counter. That must not happen during the
  -- lease, or a new semaphore would not count these permits.
  local ttl = redis.call('PTTL', KEYS[1])
  if ttl >= 0 then
    redis.call('PEXPIRE', KEYS[2], math.max(ttl, expiry - now))
    if ttl < expiry - now then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
  end
  reply = {1, free}
else
  local wait = free and redis.call('ZRANGE', KEYS[2], 0, 0, 'WITHSCORES')[2]
  wait = wait and tonumber(wait) - now or -1
  -- Redisson gives a permit without a lease an expiry in the year 31197.
  reply = {0, not free and -2 or wait < 1e14 and wait or -1}
  if free and n > 1 and free + redis.call('ZCARD', KEYS[2]) < n then reply[3] = 2 end
  redis.call('ZREM', KEYS[2], '') -- no-op write: fails on a replica
end
if ARGV[4] == '2' and free then
  local holders = tonumber(redis.pcall('ZCARD', KEYS[2]))
  reply = {reply[1], reply[2], reply[3] or 0, holders and free + holders or tonumber(ARGV[3])}
end
-- Waiters are notified of reclaimed permits, and of a semaphore that this call created.
if (reclaimed > 0 or not stored) and free and free > 0 then
  if ARGV[5] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[6], free) end
  redis.pcall(ARGV[5] == 'BOTH' and 'PUBLISH' or ARGV[5], ARGV[6], free)
end
return reply
