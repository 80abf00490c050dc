-- Read: take the read lock, or count one more hold for the reader that has it.
-- KEYS[1]  name                hash: mode -> read or write; reader -> hold count; writer -> hold count
-- KEYS[2]  the reader's lease  string with a TTL       KEYS[3]  writers that wait  set with a TTL
-- ARGV[1]  lease, ms           ARGV[2]  reader         ARGV[3]  hold count before this call
-- ARGV[4]  the writer beside whose hold this is, or empty
-- ARGV[5]  for how long at most a waiting writer goes first, ms; 0: it does not
-- returns  {1, count} acquired; {0, ttl ms} a writer has the lock (-1: without a TTL); {0, ms, 1} one that waits goes first;
--          {-1, 0} the reader's hold is gone
-- A hash without a mode is a plain lock.
local reader, before = ARGV[2], tonumber(ARGV[3])
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
-- Releases derive the lease keys of other readers from their own KEYS. A reader whose
-- key cannot be derived would look expired to them, and a writer would enter.
local prefix = string.match(KEYS[3], '^(.*)holdfast_writer:rwlock_timeout:1$')
if not prefix or KEYS[2] ~= prefix .. reader .. ':rwlock_timeout:1' then
  return redis.error_reply('ERR reader lease keys were rewritten; only a fixed key prefix is supported')
end
local lease, patience = tonumber(ARGV[1]), tonumber(ARGV[5])
local ttl = redis.call('PTTL', KEYS[1])
local seen = ttl == -2 and {} or redis.call('HMGET', KEYS[1], 'mode', reader) -- -2: nobody has it
local mode, count = seen[1], seen[2]
if not count then
  local wait, first
  if mode == 'write' and not (ARGV[4] ~= '' and redis.call('HEXISTS', KEYS[1], ARGV[4]) == 1) or not mode and ttl ~= -2 then
    wait = ttl
  elseif mode ~= 'write' and patience > 0 then
    first = redis.call('PTTL', KEYS[3])
    wait = first > 0 and math.min(first, patience)
  end
  if wait or before > 0 then
    redis.call('HDEL', KEYS[1], reader) -- changes nothing; a replica must not answer for the lock
    if before > 0 then return {-1, 0} end
    return {0, wait, first and 1}
  end
end
if not count or redis.call('PTTL', KEYS[2]) < lease then redis.call('SET', KEYS[2], '1', 'PX', ARGV[1]) end
count = math.max(tonumber(count) or 0, before + 1)
redis.call('HSET', KEYS[1], 'mode', mode or 'read', reader, count)
if ttl < lease then
  local set = redis.pcall('PEXPIRE', KEYS[1], ARGV[1])
  if type(set) == 'table' and set.err then -- refused, by an ACL say: a lock without a lease would be immortal
    if seen[2] then
      redis.call('HSET', KEYS[1], reader, seen[2]) -- the holds that it had stay
    elseif mode then
      redis.call('HDEL', KEYS[1], reader)
    else
      redis.call('DEL', KEYS[1])
    end
    return set
  end
end
return {1, count}
