-- Acquires the read lock, or adds a hold if the reader already has it.
-- KEYS[1]  lock: hash, "mode" -> "read" or "write", and owner -> hold count.
--          A hash without a mode is a plain lock.
-- KEYS[2]  the reader's lease: string with a TTL
-- KEYS[3]  waiting writers: set with a TTL
-- ARGV[1]  lease, ms
-- ARGV[2]  reader
-- ARGV[3]  hold count before this call
-- ARGV[4]  the caller's own write owner, or empty
-- ARGV[5]  how long to yield to waiting writers at most, ms; 0: do not yield.
--          advisory/queue.lua may set it to 0.
-- Reply    {1, count}   acquired
--          {0, ttl ms}  held by a writer or a plain lock (-1: no TTL)
--          {0, ms, 1}   yielding to a waiting writer; try again after ms
--          {0, ms, 4}   kept by a lock delay
--          {-1, 0}      the reader's hold is gone
-- Idempotent: the count is raised to before + 1, not incremented.
local reader, before = ARGV[2], tonumber(ARGV[3])
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
-- Releases derive the lease keys of other readers from their own KEYS. A reader whose key
-- cannot be derived would look expired to them, and a writer would enter.
local prefix = string.match(KEYS[3], '^(.*)holdfast_writer:rwlock_timeout:1$')
if not prefix or KEYS[2] ~= prefix .. reader .. ':rwlock_timeout:1' then
  return redis.error_reply('ERR reader lease keys were rewritten; only a fixed key prefix is supported')
end
local lease, maxYield = tonumber(ARGV[1]), tonumber(ARGV[5])
local ttl = redis.call('PTTL', KEYS[1]) -- -2: the lock is free
local values = ttl == -2 and {} or redis.call('HMGET', KEYS[1], 'mode', reader, 'holdfast-lock-delay:1000000000000000:write')
local mode, count = values[1], values[2]
if not count and mode and mode ~= 'write' then
  -- The application's hash may have a field of that name too.
  local checked = run('data.check', {KEYS[1]}, 0, {'some', ''}, 0)
  if checked.err then return checked end
end
if not count then
  local wait, markTTL
  if mode == 'write' and not (ARGV[4] ~= '' and redis.call('HEXISTS', KEYS[1], ARGV[4]) == 1) or not mode and ttl ~= -2 then
    wait = ttl
  elseif mode ~= 'write' and maxYield > 0 then
    markTTL = redis.call('PTTL', KEYS[3])
    wait = markTTL > 0 and math.min(markTTL, maxYield)
  end
  if wait or before > 0 then
    redis.call('HDEL', KEYS[1], reader) -- no-op write: fails on a replica
    if before > 0 then return {-1, 0} end
    return {0, wait, markTTL and 1 or values[3] and ttl >= 0 and 4 or nil}
  end
end
if not count or redis.call('PTTL', KEYS[2]) < lease then redis.call('SET', KEYS[2], '1', 'PX', ARGV[1]) end
count = math.max(tonumber(count) or 0, before + 1)
redis.call('HSET', KEYS[1], 'mode', mode or 'read', reader, count)
if ttl < lease then
  local result = redis.pcall('PEXPIRE', KEYS[1], ARGV[1])
  if type(result) == 'table' and result.err then
    -- Rejected, for example by an ACL. A lock without a TTL would never expire, so
    -- restore the previous holds.
    if values[2] then
      redis.call('HSET', KEYS[1], reader, values[2])
    elseif mode then
      redis.call('HDEL', KEYS[1], reader)
    else
      redis.call('DEL', KEYS[1])
    end
    return result
  end
end
return {1, count}
