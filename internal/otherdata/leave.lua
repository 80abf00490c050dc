-- Takes the place of an owner's last release if the lock's hash has other data. It removes
-- the owner. The last owner also removes the mode, and keeps the data from expiring. No
-- waiter is notified, because none could acquire the lock.
-- KEYS[1]  lock of any type
-- ARGV[1]  owner
-- ARGV[2]  "all" or "some", as in check.lua
-- ARGV[3]  "reader" if the owner is one, otherwise empty
-- Reply    {3, ttl ms}  removed; ttl is the TTL that the client may restore, or -1
--          {0, 0}       nothing changed: the owner is gone, or there is no other data
-- Idempotent: a duplicate does not find the owner.
local owner, isWriter = ARGV[1], string.sub(ARGV[1], -6) == ':write'
if not redis.call('HGET', KEYS[1], owner) or not run('data.check', {KEYS[1]}, 0, {ARGV[2], ''}, 0).err then return {0, 0} end

local ttl, mode = redis.call('PTTL', KEYS[1]), redis.call('HGET', KEYS[1], 'mode')
local hasMode = mode == 'read' or mode == 'write'
-- Redisson's writers ignore a hash without a mode, so that must stay while readers may.
local isLast = not hasMode or run('data.check', {KEYS[1]}, 0, {'all', ''}, 0).owners == 1
redis.call('HDEL', KEYS[1], owner)
if not isLast then
  if isWriter then redis.call('HSET', KEYS[1], 'mode', 'read') end
  return {3, -1}
end
-- Under any other lock, and with any other value, the mode is the application's.
local isReadWrite = isWriter or ARGV[3] == 'reader'
if hasMode and isReadWrite then redis.call('HDEL', KEYS[1], 'mode') end
-- The minimal ACL lacks PERSIST, so 100 years stand for no TTL.
if redis.pcall('PERSIST', KEYS[1]) ~= 1 then redis.call('PEXPIRE', KEYS[1], '3155760000000') end
-- The TTL of a read/write lock may be the lease of a reader that the client does not know.
return {3, not isReadWrite and ttl < 1e12 and ttl or -1}
