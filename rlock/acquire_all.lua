-- Acquires several distinct locks, all or none. Equivalent to running acquire.lua for
-- each lock, and undo.lua for the earlier ones if one is busy.
-- KEYS[i]  lock: hash, owner -> hold count
-- ARGV[1]  number of locks, followed for each lock by: lease in ms, owner, 0
-- Reply    {1, 1}            all acquired, each with a count of 1
--          {0, count, ...}   all acquired
--          {i, refusal}      lock i is taken, as acquire.lua replies; none is acquired
-- Idempotent: a lock that the owner already has keeps its count.
local n, lease, ownCount, ttl = tonumber(ARGV[1]), '', {}, {}
for i = 1, n do
  if ARGV[3 * i - 1] ~= lease then
    lease = ARGV[3 * i - 1]
    if not string.match(lease, '^[1-9]%d*$') or #lease > 12 then
      return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. lease)
    end
  end
end

for i = 1, n do
  ttl[i] = redis.call('PTTL', KEYS[i]) -- -2: the lock is free
  if ttl[i] ~= -2 then
    local count = redis.pcall('HGET', KEYS[i], ARGV[3 * i])
    ownCount[i] = type(count) == 'string' and tonumber(count) -- set for a duplicate call
    if not ownCount[i] then
      -- All or none: release what an earlier execution of this call acquired.
      for j = 1, i - 1 do
        if ownCount[j] then redis.call('HDEL', KEYS[j], ARGV[3 * j]) end
      end
      if type(count) == 'table' then return count end
      if count then return redis.error_reply('ERR hash value is not an integer') end
      redis.call('HDEL', KEYS[i], ARGV[3 * i]) -- no-op write: fails on a replica
      -- A holder is reported rather than a lock delay, for which the caller would stay in vain.
      for j = i, n do
        local left = j == i and ttl[i] or redis.call('PTTL', KEYS[j])
        if left == -1 or left >= 0 and redis.pcall('HEXISTS', KEYS[j], 'holdfast-lock-delay:1000000000000000') ~= 1 then return {j, {0, left}} end
      end
      return {i, {0, ttl[i], 4}}
    end
  end
end

local replies, allOnes = {0}, true
for i = 1, n do
  local count, lease = ownCount[i] and math.max(ownCount[i], 1), ARGV[3 * i - 1]
  -- Write even if the field exists, so that a replica cannot confirm the lock.
  local result = redis.pcall('HSET', KEYS[i], ARGV[3 * i], count or '1')
  if type(result) == 'number' and not (ownCount[i] and ttl[i] >= tonumber(lease)) then result = redis.pcall('PEXPIRE', KEYS[i], lease) end
  if type(result) == 'table' then -- rejected, for example by an ACL
    for j = 1, i do redis.pcall('HDEL', KEYS[j], ARGV[3 * j]) end
    return result
  end
  replies[i + 1] = count or 1
  allOnes = allOnes and replies[i + 1] == 1
end
return allOnes and {1, 1} or replies
