-- Lowers the owner's hold count. At 0, frees the lock and notifies the waiters.
-- KEYS[1]  lock: hash, owner -> hold count
-- ARGV[1]  owner
-- ARGV[2]  hold count after this call
-- ARGV[3]  PUBLISH, SPUBLISH or BOTH; empty: do not publish
-- ARGV[4]  channel
-- Reply    {1, count}  released down to count
--          {1, 0, 1}   freed, and the channel had subscribers other than observers
--          {-1, 0}     the owner's hold is gone
--          {2, error}  freed, but publishing failed
--          {3, ttl}    removed from a hash with other data; see otherdata/leave.lua
-- Idempotent: the count is lowered to the given value, not decremented.
local owner, after = ARGV[1], tonumber(ARGV[2])
if after > 0 then
  local count = redis.call('HGET', KEYS[1], owner)
  if not count then
    redis.call('HDEL', KEYS[1], owner) -- no-op write: fails on a replica
    return {-1, 0}
  end
  if tonumber(count) > after then
    local result = redis.pcall('HSET', KEYS[1], owner, after)
    if type(result) == 'table' and result.err then
      -- Probably out of memory. Redis enforces the limit only until a script's first
      -- write, and always accepts PEXPIRE, so write that first and try again.
      local ttl = redis.call('PTTL', KEYS[1])
      if ttl > 0 then redis.call('PEXPIRE', KEYS[1], ttl) end
      redis.call('HSET', KEYS[1], owner, after)
    end
  end
  return {1, after}
end

if (tonumber(redis.pcall('HLEN', KEYS[1])) or 0) > 1 then
  local left = run('data.leave', {KEYS[1]}, 0, {owner, 'all', ''}, 0)
  if left[1] == 3 then return left end
end
-- The owner is the only field, so this deletes the key, whatever the count. HDEL is
-- allowed when Redis is out of memory.
if redis.call('HDEL', KEYS[1], owner) == 0 then return {-1, 0} end
if ARGV[3] == '' then return {1, 0} end
local subscribers = ARGV[3] == 'BOTH' and tonumber(redis.pcall('SPUBLISH', ARGV[4], '0')) or 0
local published = redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], ARGV[4], '0')
if type(published) == 'table' and published.err then return {2, published.err} end
subscribers = subscribers + published
if subscribers > 0 then
  -- Observers also subscribe to keys.ObserverChannel. Unlike PUBSUB NUMSUB, publishing there
  -- needs no further permission.
  local observers = ARGV[4] .. ':holdfast_observers'
  if ARGV[3] == 'BOTH' then subscribers = subscribers - (tonumber(redis.pcall('SPUBLISH', observers, 'count')) or 0) end
  subscribers = subscribers - (tonumber(redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], observers, 'count')) or 0)
end
return {1, 0, subscribers > 0 and 1 or nil}
