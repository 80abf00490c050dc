-- Release: free the lock or leave the queue, whatever the owner has, and tell who is next.
-- KEYS[1]  name                hash: owner -> hold count
-- KEYS[2]  queue               list: waiting owners, the next one first
-- KEYS[3]  timeout             sorted set: waiting owner -> until when it keeps its place, ms since 1970
-- ARGV[1]  owner; empty: free the lock whoever holds it
-- ARGV[2]  PUBLISH, SPUBLISH or BOTH                 ARGV[3]  channel of a waiter, but for the owner at its end
-- ARGV[4]  held: only free the lock, the owner's place in the queue stays. In place of an undo it is a lease
-- returns  {1, 0} freed or left; {-1, 0} the owner had neither lock nor place; {0, 0} nobody held the lock (forced)
--          {2, text} freed or left, but the next one could not be told
local name, queue, timeout, owner = KEYS[1], KEYS[2], KEYS[3], ARGV[1]
local forced = owner == '' and ARGV[4] ~= 'held' -- nobody's name frees nobody's lock
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- All that is read comes first, see acquire.lua.
local fields = redis.call('HLEN', name)
if forced and fields > 1 and redis.call('HEXISTS', name, 'mode') == 0 then
  return redis.error_reply('WRONGTYPE the key holds a hash that is not a lock') -- as rlock/force.lua
end
local held = fields > 0
local holds = held and (forced or redis.call('HGET', name, owner))
if ARGV[4] == 'held' and not holds then
  redis.call('HDEL', name, owner) -- as below
  return {-1, 0}
end
local waits = not forced and redis.call('ZSCORE', timeout, owner)
local dead = {}
local first, head
for i, entry in ipairs(redis.call('LRANGE', queue, 0, 33)) do
  if i == 1 then first = entry end
  if entry == owner then
    waits = true
  else
    head = entry
    if #dead == 32 or (tonumber(redis.call('ZSCORE', timeout, entry)) or 0) > now then break end
    dead[#dead + 1], head = entry, nil
  end
end
-- A new head is woken if the lock is free or expires soon: see wake in acquire.lua.
local wake = head and (holds or head ~= first)
if wake and held and not holds then
  local ttl = redis.call('PTTL', name)
  wake = ttl >= 0 and ttl <= 5000
end

if waits then
  redis.call('ZREM', timeout, owner)
  redis.call('LREM', queue, 0, owner)
end
for _, entry in ipairs(dead) do
  redis.call('LPOP', queue)
  redis.call('ZREM', timeout, entry)
end
if holds then
  redis.call('DEL', name) -- never refused for want of memory
elseif not waits then
  redis.call('HDEL', name, owner) -- changes nothing; a replica must not answer for the lock
end

local told
if wake then
  if ARGV[2] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[3] .. head, '0') end
  told = redis.pcall(ARGV[2] == 'BOTH' and 'PUBLISH' or ARGV[2], ARGV[3] .. head, '0')
end
if not holds and not waits then return {forced and 0 or -1, 0} end
if type(told) == 'table' and told.err then return {2, told.err} end
return {1, 0}
