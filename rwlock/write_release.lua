-- End a write: lower the writer's hold count to what is left. At 0 free the lock, or leave it to the writer's own readers. A writer that
-- has waited in vain lets readers go on.
-- KEYS[1]  name                hash, as in read_acquire.lua
-- KEYS[2]  writers that wait   set with a TTL; the readers' lease keys are derived from it
-- ARGV     as in read_release.lua, with the writer
-- returns  {1, count} released down to count, now or before; {-1, 0} the writer's hold is gone
--          {2, text} freed, but the waiters could not be told
local writer, after = ARGV[1], tonumber(ARGV[2])
if after > 0 then
  redis.call('HDEL', KEYS[1], '') -- changes nothing, but after a write Redis does not refuse HSET for want of memory
  local count = redis.call('HGET', KEYS[1], writer)
  if not count then return {-1, 0} end
  if tonumber(count) > after then redis.call('HSET', KEYS[1], writer, after) end
  return {1, after}
end

-- Its own readers keep the lock for the longest of their leases. Nothing is written before that is known.
local longest = 0
if redis.call('HLEN', KEYS[1]) > 2 and redis.call('HEXISTS', KEYS[1], writer) == 1 then
  local prefix = string.match(KEYS[2], '^(.*)holdfast_writer:rwlock_timeout:1$')
  if not prefix then
    return redis.error_reply('ERR reader lease keys were rewritten; only a fixed key prefix is supported')
  end
  local all = redis.call('HGETALL', KEYS[1])
  for f = 1, #all, 2 do
    local rest = 0
    for i = tonumber(all[f + 1]) or 0, 1, -1 do
      rest = math.max(rest, redis.call('PTTL', prefix .. all[f] .. ':rwlock_timeout:' .. i))
    end
    -- Or is the lease on its way here, with the slot? Then a command of two keys is refused, and this is sent again.
    if rest == 0 and all[f] ~= 'mode' and all[f] ~= writer then redis.call('EXISTS', KEYS[1], prefix .. all[f] .. ':rwlock_timeout:1') end
    longest = math.max(longest, rest)
  end
end

local had = redis.call('HDEL', KEYS[1], writer) == 1
-- Who has written waits no more: its acquire took all marks away.
local waited = not had and redis.call('SREM', KEYS[2], writer) == 1 and redis.call('EXISTS', KEYS[2]) == 0 -- and nobody else does
if had and longest > 0 then
  redis.call('PEXPIRE', KEYS[1], longest)
  redis.call('HSET', KEYS[1], 'mode', 'read')
elseif had then
  redis.call('DEL', KEYS[1])
end
local answer = {had and 1 or -1, 0}
if ARGV[3] == '' or not had and not waited then return answer end
if ARGV[3] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[4], '1') end
local told = redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], ARGV[4], '1')
if had and type(told) == 'table' and told.err then return {2, told.err} end
return answer
