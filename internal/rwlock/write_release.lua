-- Lowers the writer's hold count. At 0, frees the lock, or downgrades it if the writer
-- also has read holds. For a writer that gave up waiting, removes its mark, and notifies
-- the readers if it was the last mark.
-- KEYS[1]  lock: hash, as in read_acquire.lua
-- KEYS[2]  waiting writers: set with a TTL; the readers' lease keys are derived from it
-- ARGV     as in read_release.lua, with the writer in place of the reader
-- Reply    {1, count}  released down to count
--          {1, 0, 1}   released, and the channel had subscribers other than observers
--          {-1, 0}     the writer does not hold the lock
--          {2, error}  freed, but publishing failed
--          {3, ttl}    removed from a hash with other data; see otherdata/leave.lua
-- Idempotent: the count is lowered to the given value, not decremented.
local writer, after = ARGV[1], tonumber(ARGV[2])
if after > 0 then
  redis.call('HDEL', KEYS[1], '') -- no-op write: allows HSET when out of memory
  local count = redis.call('HGET', KEYS[1], writer)
  if not count then return {-1, 0} end
  if tonumber(count) > after then redis.call('HSET', KEYS[1], writer, after) end
  return {1, after}
end

local size = redis.call('HLEN', KEYS[1])
if size > 2 or redis.call('HGET', KEYS[1], 'mode') ~= 'write' then
  local left = run('data.leave', {KEYS[1]}, 0, {writer, 'all', ''}, 0)
  if left[1] == 3 then return left end
end

-- The writer's own reads keep the lock for their longest lease. Find it before writing.
local longestLease = 0
if size > 2 and redis.call('HEXISTS', KEYS[1], writer) == 1 then
  local prefix = string.match(KEYS[2], '^(.*)holdfast_writer:rwlock_timeout:1$')
  if not prefix then
    return redis.error_reply('ERR reader lease keys were rewritten; only a fixed key prefix is supported')
  end
  local hash = redis.call('HGETALL', KEYS[1])
  for f = 1, #hash, 2 do
    local remaining = 0
    for i = hash[f] ~= writer and tonumber(hash[f + 1]) or 0, 1, -1 do
      remaining = math.max(remaining, redis.call('PTTL', prefix .. hash[f] .. ':rwlock_timeout:' .. i))
    end
    -- The key may only be missing because the slot is migrating. In that case a command
    -- with two keys fails, and the client retries.
    if remaining == 0 and hash[f] ~= 'mode' and hash[f] ~= writer then redis.call('EXISTS', KEYS[1], prefix .. hash[f] .. ':rwlock_timeout:1') end
    longestLease = math.max(longestLease, remaining)
  end
end

local held = redis.call('HDEL', KEYS[1], writer) == 1
-- A writer that held the lock has no mark, because its acquire removed all marks.
local wasLastWaiter = not held and redis.call('SREM', KEYS[2], writer) == 1 and redis.call('EXISTS', KEYS[2]) == 0
if held and longestLease > 0 then
  redis.call('PEXPIRE', KEYS[1], longestLease)
  redis.call('HSET', KEYS[1], 'mode', 'read')
elseif held then
  redis.call('DEL', KEYS[1])
end
local reply = {held and 1 or -1, 0}
if ARGV[3] == '' or not held and not wasLastWaiter then return reply end
local subscribers = ARGV[3] == 'BOTH' and tonumber(redis.pcall('SPUBLISH', ARGV[4], '1')) or 0
local published = redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], ARGV[4], '1')
if held and type(published) == 'table' and published.err then return {2, published.err} end
if held and subscribers + published > 0 then
  -- Subtract the observers, as rlock/release.lua does.
  local observers = string.gsub(ARGV[4], '^redisson_rwlock', 'redisson_lock__channel') .. ':holdfast_observers'
  if ARGV[3] == 'BOTH' then subscribers = subscribers - (tonumber(redis.pcall('SPUBLISH', observers, 'count')) or 0) end
  subscribers = subscribers - (tonumber(redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], observers, 'count')) or 0)
  if subscribers + published > 0 then reply[3] = 1 end
end
return reply
