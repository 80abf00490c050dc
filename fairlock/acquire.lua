-- Acquires the lock if it is free and no waiter is ahead of the owner. Otherwise adds the
-- owner to the queue, or renews its entry.
-- KEYS[1]  lock: hash, owner -> hold count
-- KEYS[2]  queue: list of waiting owners, head first
-- KEYS[3]  expiries: sorted set, waiting owner -> expiry of its entry, Unix ms
-- ARGV[1]  owner
-- ARGV[2]  PUBLISH, SPUBLISH or BOTH
-- ARGV[3]  channel prefix; a waiter's channel is prefix .. owner
-- ARGV[4]  lease, ms
-- ARGV[5]  waiter lease, ms; 0: do not join the queue
-- ARGV[6]  "now" from the previous reply; 0: none
-- ARGV[7]  1: only renew the entry, do not acquire; otherwise 0
-- ARGV[8]  1: Redisson waiters may be ahead; 0: none are, if the owner is queued
-- Reply    {code, value, now in microseconds, position, queue length, mixed, entered, delay}
--          code 1    acquired; value is the hold count
--          code 0    not acquired; unless notified, try again after value ms
--          code -1   there is no entry to renew
--          position  1 for the head, 0 if the owner is not queued; beyond the window it
--                    is a lower bound, unless this call added the entry
--          mixed     the eighth argument for the next call
--          entered   1 if this call determined the owner's place in the order
--          delay     ms left of a lock delay; absent if there is none, or for a renewal
-- Idempotent: a duplicate finds the owner's hold or entry and only renews it.
local name, queue, expiries = KEYS[1], KEYS[2], KEYS[3]
local owner, publish, channelPrefix, previousNow = ARGV[1], ARGV[2], ARGV[3], ARGV[6]
for i = 4, 5 do
  if not string.match(ARGV[i], '^[1-9]%d*$') and (i == 4 or ARGV[i] ~= '0') or #ARGV[i] > 12 then
    return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[i])
  end
end
if not string.match(previousNow, '^%d+$') or #previousNow > 16 then
  return redis.error_reply('ERR time must be a whole number of microseconds of at most 16 digits, got ' .. previousNow)
end
local lease, waiterLease = tonumber(ARGV[4]), tonumber(ARGV[5])
local renewOnly, maybeMixed = ARGV[7] == '1', ARGV[8] == '1'
local window = 128 -- entries; see "Long queues" in doc.go
local time = redis.call('TIME')
local nowMicros = time[1] * 1000000 + time[2]
local now = math.floor(nowMicros / 1000)

local function score(entry) return tonumber(redis.call('ZSCORE', expiries, entry)) end

-- Read before writing. During a slot migration, a key that the script has emptied no
-- longer exists on this node, and accessing it again is an error.
local ttl = redis.call('PTTL', name)
local held = ttl ~= -2
if not held then ttl = 0 end
local count = held and redis.call('HGET', name, owner)
if count and not tonumber(count) then return redis.error_reply('ERR hash value is not an integer') end
local length = redis.call('LLEN', queue)
local oldScore = score(owner)

-- Search only a window at the front of the queue. Beyond it, the owner is queued if it has
-- a score, because every script changes both keys together.
-- If their sizes differ, one of them was deleted or evicted, and only the list counts.
-- The right to acquire depends on the head of the list alone, never on this position.
local position = waiterLease > 0 and redis.call('LPOS', queue, owner, 'MAXLEN', window)
if waiterLease > 0 and not position and length > window then
  local sameSize = #redis.call('ZREVRANGE', expiries, length - 1, length) == 1
  if sameSize then position = oldScore and window else position = redis.call('LPOS', queue, owner) end
end

-- Find the expired entries at the front, at most 32 to bound the work. The caller is
-- evidently alive, so its own entry never counts.
local dead = {}
local head
local front = redis.call('LRANGE', queue, '0', '1') -- enough unless the head is dead
for i = 1, 33 do
  head = front[i]
  if not head or head == owner or #dead == 32 or (score(head) or 0) > now then break end
  dead[i] = head
  if i == 1 then front = redis.call('LRANGE', queue, '0', '33') end
end
-- Wakes a new head if the lock is free, or may expire before the head learns the TTL from
-- its next renewal (within 5 s). A notification only causes an attempt, so a lost or
-- duplicate one cannot affect who holds the lock.
local function wake(entry, remaining)
  if not entry or remaining < 0 or remaining > 5000 then return end
  if publish == 'BOTH' then redis.pcall('SPUBLISH', channelPrefix .. entry, '0') end
  redis.pcall(publish == 'BOTH' and 'PUBLISH' or publish, channelPrefix .. entry, '0')
end
local function dropDead()
  for _, entry in ipairs(dead) do
    redis.call('LPOP', queue)
    redis.call('ZREM', expiries, entry)
  end
  if #dead > 0 and head ~= owner then wake(head, ttl) end
  length = length - #dead
end

-- A previous execution of this call acquired the lock.
if count then
  dropDead()
  if renewOnly then return {0, 0, nowMicros, 0, length, 0, 0} end
  redis.call('PEXPIRE', name, math.max(lease, ttl))
  return {1, tonumber(count), nowMicros, 0, length, 0, 0}
end

if not held and not renewOnly and (not head or head == owner) then
  dropDead()
  if head then
    redis.call('LPOP', queue)
    redis.call('ZREM', expiries, owner)
    length = length - 1
  end
  redis.call('HSET', name, owner, '1')
  local result = redis.pcall('PEXPIRE', name, ARGV[4])
  if type(result) == 'table' and result.err then
    -- Rejected, for example by an ACL. A lock without a TTL would never expire.
    redis.call('DEL', name)
    return result
  end
  wake(front[#dead + 2], lease)
  return {1, 1, nowMicros, 0, length, 0, position and 0 or 1}
end

local delayOwner = 'holdfast-lock-delay:1000000000000000' -- see package lockdelay
local delay = ttl >= 0 and held and not renewOnly and redis.call('HEXISTS', name, delayOwner) == 1 and ttl or nil
if waiterLease == 0 or renewOnly and not position then
  redis.call('HDEL', name, owner) -- no-op write: fails on a replica
  dropDead()
  if waiterLease == 0 then return {0, ttl, nowMicros, 0, length, 0, 0, delay} end
  return {-1, 0, nowMicros, 0, length, 0, 0}
end

-- The owner has to wait. The next functions let it share the queue with Redisson.
-- Creating them earlier would slow down the acquire of a free lock.
local function setScore(entry, expiry) redis.call('ZADD', expiries, string.format('%.0f', expiry), entry) end
-- Redisson's client IDs are version 4 UUIDs, and holdfast's never are.
local function isRedisson(entry)
  return string.sub(entry, 15, 15) == '4' and string.match(entry, '^%x%x%x%x%x%x%x%x%-%x%x%x%x%-4%x%x%x%-%x%x%x%x%-%x%x%x%x%x%x%x%x%x%x%x%x:')
end

-- Returns what to add to the owner's score, and the reply's "mixed". A Redisson waiter
-- that leaves the queue subtracts its quota from all scores behind it. A quota is
-- estimated as the waiter's score minus its predecessor's. Unless the predecessor is
-- Redisson's too, that difference shrinks over time, so a large one is raised to 5 minutes
-- (the quota of lock()) or doubled. An earlier holdfast waiter may have seen more of the
-- quota, so its allowance is a lower bound. See "Sharing a queue with Redisson" in doc.go.
local function redissonAllowance(position, deep, entered, ttl)
  local allowance, mixed, from = 0, 0, 0
  local function allowanceOf(entry) return math.max((score(entry) or now) - now - waiterLease, 0) end
  if deep and entered == 0 then
    -- Keep the allowance until the entry reaches the window, where it is estimated again.
    allowance = allowanceOf(owner)
    return allowance, (allowance > 0 or previousNow ~= '0') and 1 or 0
  elseif deep then
    -- Start at the last holdfast waiter, because allowances cover all quotas before it.
    -- They shrink between renewals, so take the largest, which is the most recent.
    from = position - 2
    while from > 0 and isRedisson(redis.call('LINDEX', queue, from)) do from = from - 1 end
    if from > 0 then
      allowance = allowanceOf(redis.call('LINDEX', queue, from))
      for _, entry in ipairs(redis.call('ZREVRANGE', expiries, 0, 15)) do
        if not isRedisson(entry) then
          allowance = math.max(allowance, allowanceOf(entry))
          break
        end
      end
      if allowance > 0 then mixed = 1 end
    end
  end
  local previous, afterRedisson = now + math.max(ttl, 0), false
  local entries = position > 1 and redis.call('LRANGE', queue, from, position - 2) or {}
  for i, entry in ipairs(entries) do
    if isRedisson(entry) then
      mixed = 1
      if i > 1 then previous, afterRedisson = score(entries[i - 1]) or now, isRedisson(entries[i - 1]) end
      local quota = (score(entry) or now) - previous
      if quota > waiterLease then
        if not afterRedisson then quota = quota > 300000 + waiterLease and 2 * quota or 300000 end
        quota = quota + waiterLease
      end
      allowance = allowance + math.max(quota, 0)
    elseif mixed == 1 then
      allowance = math.max(allowance, allowanceOf(entry))
    end
  end
  return allowance, mixed
end

-- Caps the scores of holdfast entries with no Redisson waiter ahead, so that a dead waiter
-- does not block the queue with an allowance that it no longer needs. It starts only if
-- the given entry needs a cap, and continues past a window only after removing an
-- allowance there, which happens once per entry. Smaller excesses do not count, because
-- the first renewal after a cap may add up to 5 s.
local function capAllowances(highest)
  local maxScore = now + math.max(waiterLease, 15000)
  local from, more = 0, (score(highest) or 0) > maxScore
  while more do
    more = false
    for _, entry in ipairs(redis.call('LRANGE', queue, from, from + window - 1)) do
      if isRedisson(entry) then return end
      local excess = (score(entry) or 0) - maxScore
      if excess > 0 then setScore(entry, maxScore) end
      more = more or excess > 5000
    end
    from = from + window
  end
end

local entered = 0
if not position then
  redis.call('RPUSH', queue, owner)
  local result = redis.pcall('ZADD', expiries, string.format('%.0f', now + waiterLease), owner)
  if type(result) == 'table' and result.err then
    -- Redisson would wait forever behind an entry without a score.
    redis.call('LREM', queue, 0, owner)
    return result
  end
  position, length, entered, oldScore = length, length + 1, 1, nil
end
local deep = position >= window
dropDead()
position = position - #dead + 1

local checksRedisson, allowance, mixed = maybeMixed or entered == 1, 0, 0
if checksRedisson then allowance, mixed = redissonAllowance(position, deep, entered, ttl) end
local expiry = now + waiterLease + allowance
if mixed == 1 and oldScore and previousNow ~= '0' then
  -- Keep the original allowance, minus what Redisson has subtracted since.
  expiry = math.max(expiry, oldScore + math.floor((nowMicros - previousNow) / 1000))
end
setScore(owner, expiry)
-- An owner beyond the window caps the scores only if the head needs it.
if checksRedisson then capAllowances(deep and head or redis.call('ZREVRANGE', expiries, 0, 0)[1]) end

-- The head waits for the lock to expire. Other waiters wait until all waiters ahead could
-- be dead: until the entries of the head and of their predecessor have expired. Where the
-- position is a lower bound, the last entry of the window stands in for the predecessor.
local wait = ttl
if position > 1 then
  local previous = redis.call('LINDEX', queue, position - 2)
  wait = math.max(wait, (score(head) or now) - now, (score(previous) or now) - now)
end
return {0, wait, nowMicros, position, length, mixed, entered, delay}
