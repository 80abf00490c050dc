-- Frees one side of the lock regardless of its owners, and notifies the waiters. It frees
-- all readers together, but none in write mode: those reads belong to the writer, and
-- they continue if the write lock is freed. It must run within otherdata/guard.lua.
-- KEYS[1]  lock: hash, as in read_acquire.lua
-- KEYS[2]  waiting writers: not accessed; the readers' lease keys are derived from it
-- ARGV[1]  PUBLISH, SPUBLISH or BOTH
-- ARGV[2]  channel
-- ARGV[3]  "read" or "write"
-- Reply    {1, 0}      freed
--          {0, 0}      that side was not held
--          {2, error}  freed, but publishing failed
-- Sent only once: a retry could free the lock of the next owner.
if redis.call('HGET', KEYS[1], 'mode') ~= ARGV[3] then
  redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
  return {0, 0}
end
local longestLease = 0
if ARGV[3] == 'write' then
  -- The writer's own reads keep the lock for their longest lease. Find it before writing
  -- anything.
  local writer = ''
  for _, field in ipairs(redis.call('HKEYS', KEYS[1])) do
    if string.sub(field, -6) == ':write' then
      writer = field
    elseif field ~= 'mode' then
      local prefix = string.match(KEYS[2], '^(.*)holdfast_writer:rwlock_timeout:1$')
      if not prefix then
        return redis.error_reply('ERR reader lease keys were rewritten; only a fixed key prefix is supported')
      end
      local remaining = 0
      -- Redisson has one lease key for each hold.
      for i = tonumber(redis.call('HGET', KEYS[1], field)) or 0, 1, -1 do
        remaining = math.max(remaining, redis.call('PTTL', prefix .. field .. ':rwlock_timeout:' .. i))
      end
      -- The key may only be missing because the slot is migrating. In that case a command
      -- with two keys fails.
      if remaining == 0 then redis.call('EXISTS', KEYS[1], prefix .. field .. ':rwlock_timeout:1') end
      longestLease = math.max(longestLease, remaining)
    end
  end
  redis.call('HDEL', KEYS[1], writer)
end
if longestLease > 0 then
  redis.call('PEXPIRE', KEYS[1], longestLease)
  redis.call('HSET', KEYS[1], 'mode', 'read')
else
  redis.call('DEL', KEYS[1])
end
local message = ARGV[3] == 'write' and '1' or '0'
if ARGV[1] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[2], message) end
local published = redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], message)
if type(published) == 'table' and published.err then return {2, published.err} end
return {1, 0}
