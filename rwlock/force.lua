-- Force: free one side of the lock whoever holds it, and tell the waiters. Readers are freed all at once, but none while somebody writes:
-- those read beside their own write, and go on when it is freed.
-- KEYS[1]  name                hash, as in read_acquire.lua
-- KEYS[2]  writers that wait   not accessed; the readers' lease keys are derived from it
-- ARGV[1]  PUBLISH, SPUBLISH or BOTH                 ARGV[2]  channel              ARGV[3]  read or write
-- returns  {1, 0} freed; {0, 0} nobody held that side; {2, text} freed, but the waiters could not be told
if redis.call('HGET', KEYS[1], 'mode') ~= ARGV[3] then
  redis.call('HDEL', KEYS[1], '') -- changes nothing; a replica must not answer for the lock
  return {0, 0}
end
local longest = 0
if ARGV[3] == 'write' then
  -- Who reads beside the write keeps the lock for the longest of those leases. Nothing is written before that is known.
  local writer = ''
  for _, field in ipairs(redis.call('HKEYS', KEYS[1])) do
    if string.sub(field, -6) == ':write' then
      writer = field
    elseif field ~= 'mode' then
      local prefix = string.match(KEYS[2], '^(.*)holdfast_writer:rwlock_timeout:1$')
      if not prefix then
        return redis.error_reply('ERR reader lease keys were rewritten; only a fixed key prefix is supported')
      end
      local rest = 0
      for i = tonumber(redis.call('HGET', KEYS[1], field)) or 0, 1, -1 do -- Redisson has a lease for each hold
        rest = math.max(rest, redis.call('PTTL', prefix .. field .. ':rwlock_timeout:' .. i))
      end
      -- Or is the lease on its way here, with the slot? Then a command of two keys is refused.
      if rest == 0 then redis.call('EXISTS', KEYS[1], prefix .. field .. ':rwlock_timeout:1') end
      longest = math.max(longest, rest)
    end
  end
  redis.call('HDEL', KEYS[1], writer)
end
if longest > 0 then
  redis.call('PEXPIRE', KEYS[1], longest)
  redis.call('HSET', KEYS[1], 'mode', 'read')
else
  redis.call('DEL', KEYS[1])
end
local message = ARGV[3] == 'write' and '1' or '0'
if ARGV[1] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[2], message) end
local told = redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], message)
if type(told) == 'table' and told.err then return {2, told.err} end
return {1, 0}
