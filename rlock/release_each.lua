-- Frees several locks independently of each other, and notifies the waiters of each.
-- KEYS[i]  lock: hash, owner -> hold count
-- ARGV[1]  number of locks, followed for each lock by the arguments of release.lua:
--          owner, 0, publish command (not empty), channel
-- Reply    {1, 0}           all freed
--          {0, reply, ...}  for each lock: 0 (short for {1, 0}), {1, 0, 1}, {-1, 0},
--                           {2, error}, {3, ttl}, or an error text
-- Idempotent: it deletes only the given owners' fields.
local replies, allFreed = {0}, true
for i = 1, tonumber(ARGV[1]) do
  local alone = (tonumber(redis.pcall('HLEN', KEYS[i])) or 0) <= 1
  local freed, reply = alone and redis.pcall('HDEL', KEYS[i], ARGV[4 * i - 2]), 0
  if not alone then -- the hash may have other data
    local args = {ARGV[4 * i - 2], '0', ARGV[4 * i], ARGV[4 * i + 1]}
    reply = select(2, pcall(run, 'rlock.release', {KEYS[i]}, 0, args, 0))
    reply = type(reply) == 'table' and reply.err or reply
    if type(reply) == 'string' and string.find(reply, 'READONLY ', 1, true) then return {err = reply} end
  elseif freed == 0 then
    reply = {-1, 0}
  elseif type(freed) == 'table' then
    -- On a replica, every other release would fail too.
    if string.find(freed.err, 'READONLY ', 1, true) then return freed end
    reply = freed.err
  else
    local subscribers = ARGV[4 * i] == 'BOTH' and tonumber(redis.pcall('SPUBLISH', ARGV[4 * i + 1], '0')) or 0
    local published = redis.pcall(ARGV[4 * i] == 'BOTH' and 'PUBLISH' or ARGV[4 * i], ARGV[4 * i + 1], '0')
    if type(published) == 'table' then
      reply = {2, published.err}
    elseif subscribers + published > 0 then
      local observers = ARGV[4 * i + 1] .. ':holdfast_observers' -- see release.lua
      if ARGV[4 * i] == 'BOTH' then subscribers = subscribers - (tonumber(redis.pcall('SPUBLISH', observers, 'count')) or 0) end
      subscribers = subscribers - (tonumber(redis.pcall(ARGV[4 * i] == 'BOTH' and 'PUBLISH' or ARGV[4 * i], observers, 'count')) or 0)
      if subscribers + published > 0 then reply = {1, 0, 1} end
    end
  end
  replies[i + 1] = reply
  allFreed = allFreed and reply == 0
end
return allFreed and {1, 0} or replies
