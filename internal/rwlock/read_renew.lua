-- Extends the reader's lease key and the hash to at least the given lease.
-- KEYS[1]  lock: hash, as in read_acquire.lua
-- KEYS[2]  the reader's lease: string with a TTL
-- ARGV[1]  lease, ms
-- ARGV[2]  reader
-- Reply    {1, ttl ms}  renewed
--          {-1, 0}      the reader's hold is gone
-- Safe to repeat: it never shortens a TTL and never adds a reader.
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
if redis.call('HEXISTS', KEYS[1], ARGV[2]) == 0 then
  redis.call('HDEL', KEYS[1], ARGV[2]) -- no-op write: fails on a replica
  return {-1, 0}
end
local lease = math.max(tonumber(ARGV[1]), redis.call('PTTL', KEYS[2]))
-- The lease key may have expired while other readers kept the hash alive. No writer can
-- have entered in the meantime, so the hold is still valid.
if redis.call('PEXPIRE', KEYS[2], lease) == 0 then redis.call('SET', KEYS[2], '1', 'PX', lease) end
if redis.call('PTTL', KEYS[1]) < lease then redis.call('PEXPIRE', KEYS[1], lease) end
return {1, lease}
