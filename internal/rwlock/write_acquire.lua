-- Acquires the write lock, or adds a hold if the writer already has it.
-- KEYS[1]  lock: hash, as in read_acquire.lua
-- KEYS[2]  waiting writers: set with a TTL
-- ARGV[1]  lease, ms
-- ARGV[2]  writer
-- ARGV[3]  hold count before this call
-- ARGV[4]  TTL of the mark that makes new readers yield, ms; 0: leave no mark
-- Reply    {1, count}   acquired
--          {0, ttl ms}  held by other owners or a plain lock (-1: no TTL)
--          {0, ms, 0}   held by readers, and a mark was left; try again after ms
--          {0, ms, 4}   kept by a lock delay
--          {-1, 0}      the writer's hold is gone
-- Idempotent: the count is raised to before + 1, not incremented.
local writer, before = ARGV[2], tonumber(ARGV[3])
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
local ttl = redis.call('PTTL', KEYS[1]) -- -2: the lock is free
local values = ttl == -2 and {} or redis.call('HMGET', KEYS[1], writer, 'mode', 'holdfast-lock-delay:1000000000000000:write')
local count, mode, delay = values[1], values[2], values[3]
if not count and (before > 0 or ttl ~= -2) then
  redis.call('HDEL', KEYS[1], writer) -- no-op write: fails on a replica
  if before > 0 then return {-1, 0} end
  if ARGV[4] ~= '0' and mode == 'read' then
    -- The reply below would hide from the client that the key has no lease.
    local checked = (ttl < 0 or ttl >= 1e12) and run('data.check', {KEYS[1]}, 0, {'some', ''}, 0)
    if checked and checked.err then return checked end
    redis.call('SADD', KEYS[2], writer)
    -- The TTL is shared with other writers, which may renew their marks less often.
    if redis.call('PTTL', KEYS[2]) < tonumber(ARGV[4]) then redis.call('PEXPIRE', KEYS[2], ARGV[4]) end
    -- The writer must try again before its mark expires.
    return {0, math.min(ttl < 0 and 1e9 or ttl, ARGV[4] / 2), 0}
  end
  -- A third field is a reader, which a former writer may have left during its delay.
  return {0, ttl, delay and ttl >= 0 and redis.call('HLEN', KEYS[1]) == 2 and 4 or nil}
end
if count then -- the application may have stored a mode of its own since
  redis.call('HSET', KEYS[1], writer, math.max(tonumber(count) or 0, before + 1))
else
  redis.call('HSET', KEYS[1], 'mode', 'write', writer, '1')
end
if ttl < tonumber(ARGV[1]) then
  local result = redis.pcall('PEXPIRE', KEYS[1], ARGV[1])
  if type(result) == 'table' and result.err then
    -- Rejected, for example by an ACL. A lock without a TTL would never expire, so
    -- restore the previous holds.
    if count then redis.call('HSET', KEYS[1], writer, count) else redis.call('DEL', KEYS[1]) end
    return result
  end
end
-- Remove the marks of all writers, so that readers get a chance after this hold.
redis.call('DEL', KEYS[2])
return {1, math.max(tonumber(count) or 0, before + 1)}
