-- Acquires a free lock, or adds a hold if the owner already has it.
-- KEYS[1]  lock: hash, owner -> hold count
-- ARGV[1]  lease, ms
-- ARGV[2]  owner
-- ARGV[3]  hold count before this call
-- Reply    {1, count}   acquired
--          {0, ttl ms}  held by another owner (-1: no TTL)
--          {0, ms, 4}   kept by a lock delay; see package lockdelay
--          {-1, 0}      the owner's hold is gone
-- Idempotent: the count is raised to before + 1, not incremented.
local owner, before = ARGV[2], tonumber(ARGV[3])
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
local lease = ARGV[1] -- kept as a string: Redis is slow to format Lua numbers

local ttl = redis.call('PTTL', KEYS[1]) -- -2: the lock is free
if before == 0 and ttl == -2 then
  redis.call('HSET', KEYS[1], owner, '1')
  local result = redis.pcall('PEXPIRE', KEYS[1], lease)
  if type(result) == 'table' and result.err then
    -- Rejected, for example by an ACL. A lock without a TTL would never expire.
    redis.call('DEL', KEYS[1])
    return result
  end
  return {1, 1}
end

local count = redis.call('HGET', KEYS[1], owner)
if count then
  -- A reentrant acquire, or a duplicate of this call.
  if not tonumber(count) then return redis.error_reply('ERR hash value is not an integer') end
  count = math.max(tonumber(count), before + 1)
  redis.call('HSET', KEYS[1], owner, count)
  if ttl < tonumber(lease) then redis.call('PEXPIRE', KEYS[1], lease) end
  return {1, count}
end

-- No-op write: a server that rejects writes must fail here. Otherwise waiters would sleep
-- on its stale TTL.
redis.call('HDEL', KEYS[1], owner)
if before > 0 then return {-1, 0} end
local isDelay = ttl >= 0 and redis.call('HEXISTS', KEYS[1], 'holdfast-lock-delay:1000000000000000') == 1
return {0, ttl, isDelay and 4 or nil}
