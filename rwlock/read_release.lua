-- End a read: lower the reader's hold count to what is left. At 0 it reads no more, and the last one frees the lock.
-- KEYS[1]  name                hash, as in read_acquire.lua
-- KEYS[2]  the reader's lease  string with a TTL; the other readers' keys are derived from it
-- ARGV[1]  reader              ARGV[2]  hold count after this call
-- ARGV[3]  PUBLISH, SPUBLISH or BOTH; empty: nobody is to be told        ARGV[4]  channel
-- returns  {1, count} released down to count, now or before; {-1, 0} the reader's hold is gone
--          {2, text} freed, but the waiters could not be told
local reader, after = ARGV[1], tonumber(ARGV[2])
if after > 0 then
  redis.call('HDEL', KEYS[1], '') -- changes nothing, but after a write Redis does not refuse HSET for want of memory
  local count = redis.call('HGET', KEYS[1], reader)
  if not count then return {-1, 0} end
  if tonumber(count) > after then redis.call('HSET', KEYS[1], reader, after) end
  return {1, after}
end

-- Whoever else reads keeps the lock for the longest of their leases. Nothing is written before these are known.
local seen = redis.call('HMGET', KEYS[1], 'mode', reader)
local reads = seen[1] == 'read' and seen[2]
local fields = reads and redis.call('HLEN', KEYS[1])
local longest, dead = 0, {}
if reads and fields > 17 and redis.call('PTTL', KEYS[2]) < redis.call('PTTL', KEYS[1]) - 1 then
  longest = -1 -- somebody else's is the longest, and stays so
elseif reads and fields > 2 then
  local own = reader .. ':rwlock_timeout:1'
  local prefix = string.sub(KEYS[2], 1, -#own - 1)
  if KEYS[2] ~= prefix .. own then
    return redis.error_reply('ERR reader lease keys were rewritten; only a fixed key prefix is supported')
  end
  local all = redis.call('HGETALL', KEYS[1])
  for f = 1, #all, 2 do
    if all[f] ~= 'mode' and all[f] ~= reader then
      local rest = -2
      for i = tonumber(all[f + 1]) or 0, 1, -1 do -- Redisson has a lease for each hold
        rest = math.max(rest, redis.call('PTTL', prefix .. all[f] .. ':rwlock_timeout:' .. i))
      end
      if rest == -2 then
        -- Or is the lease on its way here, with the slot? Then a command of two keys is refused, and this is sent again.
        redis.call('EXISTS', KEYS[1], prefix .. all[f] .. ':rwlock_timeout:1')
        -- Dead, and one of ours: Redisson's clients have version-4 UUIDs, and may still unlock without a lease.
        if string.sub(all[f], 15, 15) ~= '4' then dead[#dead + 1] = all[f] end
      end
      longest = math.max(longest, rest)
    end
  end
end

if fields == 2 then
  redis.call('DEL', KEYS[1], KEYS[2]) -- it was alone
else
  if redis.call('HDEL', KEYS[1], reader) == 0 then return {-1, 0} end
  redis.call('DEL', KEYS[2])
  if not reads or longest == -1 then return {1, 0} end -- it read beside its own write, or others go on
  if longest > 0 then
    for _, one in ipairs(dead) do redis.call('HDEL', KEYS[1], one) end
    redis.call('PEXPIRE', KEYS[1], longest)
    return {1, 0}
  end
  redis.call('DEL', KEYS[1])
end
if ARGV[3] == '' then return {1, 0} end
if ARGV[3] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[4], '0') end
local told = redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], ARGV[4], '0')
if type(told) == 'table' and told.err then return {2, told.err} end
return {1, 0}
