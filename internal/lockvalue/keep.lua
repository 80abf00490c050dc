-- Runs an operation of an owner that has a value, and then makes the value follow the
-- lock: it is stored with the lock's TTL if the owner holds the lock, and otherwise deleted.
-- KEYS     those of the inner script; the value's key is derived from KEYS[1]
-- ARGV[1]  owner
-- ARGV[2]  value
-- ARGV[3]  PUBLISH, SPUBLISH or BOTH
-- ARGV[4]  observers' channel
-- ARGV[5]  name of the inner script's rollback; only undo.lua reads it
-- ARGV[6]  1: the operation acquires, and must not succeed without the value
-- ARGV[7]  name of the inner script, whose arguments follow
-- Reply    the inner reply
-- Idempotent if the inner script is.
local innerArg = 7
local lock, owner, required = KEYS[1], ARGV[1], ARGV[6] == '1'
local key = lock .. (string.find(lock, '{', 1, true) and '' or ':{' .. lock .. '}') .. ':holdfast_value'

-- This fails if an ACL denies the key, and while the slot migrates, unless this node has
-- both keys. Otherwise the key could be created on both nodes, which aborts the migration.
local found = redis.pcall('EXISTS', lock, key)
if type(found) ~= 'number' and required then return found end
local reply = run(ARGV[innerArg], KEYS, K, ARGV, A + innerArg)
if type(found) ~= 'number' or reply.err then return reply end

local ok = pcall(function()
  local changed
  -- While the slot migrates, reading a lock that the inner script has deleted is an error.
  if required and reply[1] == 1 or redis.pcall('HEXISTS', lock, owner) == 1 then
    changed = redis.pcall('HEXISTS', key, owner) ~= 1
    if changed then
      redis.call('DEL', key) -- may have the value of a former owner
      redis.call('HSET', key, owner, '=' .. ARGV[2])
    end
    redis.call('PEXPIRE', key, math.max(redis.call('PTTL', lock), 1))
  else
    changed = found > 0 and redis.call('HDEL', key, owner) == 1
  end
  if not changed then return end
  if ARGV[3] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[4], '0') end
  redis.pcall(ARGV[3] == 'BOTH' and 'PUBLISH' or ARGV[3], ARGV[4], '0')
end)
-- The message is not in permanentReplies, so that the client rolls the acquire back.
if not ok and required and reply[1] == 1 then return redis.error_reply('ERR cannot store the value of the lock') end
return reply
