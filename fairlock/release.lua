-- Frees the lock if the owner holds it, removes the owner from the queue if it is
-- waiting, and notifies the next waiter. Freeing the lock also notifies its observers.
-- KEYS[1]  lock: hash, owner -> hold count
-- KEYS[2]  queue: list of waiting owners, head first
-- KEYS[3]  expiries: sorted set, waiting owner -> expiry of its entry, Unix ms
-- ARGV[1]  owner; empty: force-unlock of any hash, only within otherdata/guard.lua
-- ARGV[2]  PUBLISH, SPUBLISH or BOTH
-- ARGV[3]  channel prefix; a waiter's channel is prefix .. owner
-- ARGV[4]  "held": do nothing unless the owner holds the lock. Other values are
--          ignored; as the rollback of acquire.lua, this script gets the lease here.
-- Reply    {1, 0}      freed the lock or left the queue
--          {-1, 0}     the owner was neither holding nor waiting
--          {0, 0}      force-unlock of a lock that was not held
--          {2, error}  freed or left, but publishing failed
--          {3, ttl}    removed from a hash with other data; see otherdata/leave.lua
-- Idempotent: a duplicate finds nothing of the owner's. A force-unlock is sent only once.
local name, queue, expiries, owner = KEYS[1], KEYS[2], KEYS[3], ARGV[1]
-- With "held", an empty owner matches no holder and must not force-unlock.
local forced = owner == '' and ARGV[4] ~= 'held'
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- Read before writing, as in acquire.lua.
local owns = not forced and redis.call('HGET', name, owner)
local fieldCount = redis.call('HLEN', name)
if owns and fieldCount > 1 then
  local left = run('data.leave', {KEYS[1]}, 0, {owner, 'all', ''}, 0)
  if left[1] == 3 then return left end
end
local held = fieldCount > 0
local releasing = held and (forced or owns)
if ARGV[4] == 'held' and not releasing then
  redis.call('HDEL', name, owner) -- no-op write: fails on a replica
  return {-1, 0}
end
local queued = not forced and redis.call('ZSCORE', expiries, owner)
local dead = {}
local front = redis.call('LRANGE', queue, '0', '0') -- enough if the head stays
local oldHead, head = front[1], nil
for i = 1, oldHead and 34 or 0 do
  if i == 2 then front = redis.call('LRANGE', queue, '0', '33') end
  local entry = front[i]
  if not entry then
    break
  elseif entry == owner then
    queued = true
  else
    head = entry
    if #dead == 32 or (tonumber(redis.call('ZSCORE', expiries, entry)) or 0) > now then break end
    dead[#dead + 1], head = entry, nil
  end
end
-- A new head is woken if the lock is free or expires soon. See wake in acquire.lua.
local shouldWake = head and (releasing or head ~= oldHead)
if shouldWake and held and not releasing then
  local ttl = redis.call('PTTL', name)
  shouldWake = ttl >= 0 and ttl <= 5000
end

if queued then
  -- An owner has at most one entry, so LREM may stop at the first match. Redis must search
  -- for it, so in a long queue start from the back if the entry is close to that end.
  local length, direction, limit = redis.call('LLEN', queue), 1, 32
  while limit < length / 8 and not redis.call('LPOS', queue, owner, 'MAXLEN', limit) do
    if redis.call('LPOS', queue, owner, 'RANK', -1, 'MAXLEN', limit) then
      direction = -1
      break
    end
    limit = 4 * limit
  end
  redis.call('ZREM', expiries, owner)
  redis.call('LREM', queue, direction, owner)
end
for _, entry in ipairs(dead) do
  redis.call('LPOP', queue)
  redis.call('ZREM', expiries, entry)
end
if releasing then
  redis.call('DEL', name) -- allowed when Redis is out of memory
  local observers = ARGV[3] .. 'holdfast_observers' -- see keys.ObserverChannel
  if ARGV[2] == 'BOTH' then redis.pcall('SPUBLISH', observers, '0') end
  redis.pcall(ARGV[2] == 'BOTH' and 'PUBLISH' or ARGV[2], observers, '0')
elseif not queued then
  redis.call('HDEL', name, owner) -- no-op write: fails on a replica
end

local published
if shouldWake then
  if ARGV[2] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[3] .. head, '0') end
  published = redis.pcall(ARGV[2] == 'BOTH' and 'PUBLISH' or ARGV[2], ARGV[3] .. head, '0')
end
if not releasing and not queued then return {forced and 0 or -1, 0} end
if type(published) == 'table' and published.err then return {2, published.err} end
return {1, 0}
