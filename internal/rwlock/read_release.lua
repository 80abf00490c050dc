-- Lowers the reader's hold count, and removes the reader at 0. The last reader frees the
-- lock and notifies the waiters.
-- KEYS[1]  lock: hash, as in read_acquire.lua
-- KEYS[2]  the reader's lease; the other readers' lease keys and the scan marker are
--          derived from it
-- ARGV[1]  reader
-- ARGV[2]  hold count after this call
-- ARGV[3]  PUBLISH, SPUBLISH or BOTH; empty: do not publish
-- ARGV[4]  channel
-- Reply    {1, count}  released down to count
--          {-1, 0}     the reader's hold is gone
--          {2, error}  freed, but publishing failed
--          {3, ttl}    removed from a hash with other data; see otherdata/leave.lua
-- Idempotent: the count is lowered to the given value, not decremented.
local reader, after = ARGV[1], tonumber(ARGV[2])
if after > 0 then
  redis.call('HDEL', KEYS[1], '') -- no-op write: allows HSET when out of memory
  local count = redis.call('HGET', KEYS[1], reader)
  if not count then return {-1, 0} end
  if tonumber(count) > after then redis.call('HSET', KEYS[1], reader, after) end
  return {1, after}
end

-- The other readers keep the lock for their longest lease. Find it before writing.
local values = redis.call('HMGET', KEYS[1], 'mode', reader)
local inReadMode = values[1] == 'read' and values[2]
local others = inReadMode and redis.call('HLEN', KEYS[1]) - 2 or -1
local prefix
if others > 0 then
  local suffix = reader .. ':rwlock_timeout:1'
  prefix = string.sub(KEYS[2], 1, -#suffix - 1)
  if KEYS[2] ~= prefix .. suffix then
    return redis.error_reply('ERR reader lease keys were rewritten; only a fixed key prefix is supported')
  end
end

-- That takes a scan of all readers, which a release may skip. It then removes only its
-- own reader and keeps the TTL, which covers every other lease. A skipped scan can
-- therefore delay a writer, but cannot admit one. See "Many readers" in doc.go.
local scan, marker, hasMarker = others > 0, nil, nil
if others >= 100 then
  -- The marker exists after a recent scan. If an ACL denies it, or the slot is migrating,
  -- this command with two keys fails, and the release does not use the marker.
  marker = prefix .. 'holdfast_scan:rwlock_timeout:1'
  local found = redis.pcall('EXISTS', KEYS[1], marker)
  if type(found) == 'number' then hasMarker = found == 2 else marker = nil end
end
if marker then
  -- The next branch relies on an exact TTL, so the last release before it always scans.
  scan = not hasMarker or others == 100
elseif others >= 16 then
  -- If the TTL is another reader's lease, a scan would not change it.
  scan = redis.call('PTTL', KEYS[2]) >= redis.call('PTTL', KEYS[1]) - 1
end

if others ~= 0 then
  local left = run('data.leave', {KEYS[1]}, 0, {reader, scan and 'all' or 'some', 'reader'}, 0)
  if left[1] == 3 then return left end
end

local longestLease, dead = 0, {}
if scan then
  local hash = redis.call('HGETALL', KEYS[1])
  for f = 1, #hash, 2 do
    if hash[f] ~= 'mode' and hash[f] ~= reader then
      local remaining = -2
      -- Redisson has one lease key for each hold.
      for i = tonumber(hash[f + 1]) or 0, 1, -1 do
        remaining = math.max(remaining, redis.call('PTTL', prefix .. hash[f] .. ':rwlock_timeout:' .. i))
      end
      if remaining == -2 then
        -- The key may only be missing because the slot is migrating. In that case a
        -- command with two keys fails, and the client retries.
        redis.call('EXISTS', KEYS[1], prefix .. hash[f] .. ':rwlock_timeout:1')
        -- Remove only holdfast's expired readers. A Redisson reader (version 4 UUID) may
        -- still unlock after its lease key has expired.
        if string.sub(hash[f], 15, 15) ~= '4' then dead[#dead + 1] = hash[f] end
      end
      longestLease = math.max(longestLease, remaining)
    end
  end
end

if others == 0 then
  redis.call('DEL', KEYS[1], KEYS[2]) -- this was the only reader
else
  if redis.call('HDEL', KEYS[1], reader) == 0 then return {-1, 0} end
  redis.call('DEL', KEYS[2])
  -- Keep the TTL if this was the writer's own read, or if the scan was skipped.
  if not scan then return {1, 0} end
  if hasMarker then redis.call('DEL', marker) end
  if longestLease > 0 then
    for _, field in ipairs(dead) do redis.call('HDEL', KEYS[1], field) end
    redis.call('PEXPIRE', KEYS[1], longestLease)
    -- Pause the scans for 1 ms per reader, so that their cost does not grow with readers.
    if marker and others - #dead > 100 then redis.pcall('SET', marker, '1', 'PX', others - #dead) end
    return {1, 0}
  end
  redis.call('DEL', KEYS[1])
end
if ARGV[3] == '' then return {1, 0} end
if ARGV[3] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[4], '0') end
local published = redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], ARGV[4], '0')
if type(published) == 'table' and published.err then return {2, published.err} end
return {1, 0}
