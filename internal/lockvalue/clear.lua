-- Runs a force-unlock, and deletes the value if that has freed the lock.
-- KEYS     those of the inner script; the value's key is derived as in keep.lua
-- ARGV[1]  name of the inner script, whose arguments follow
-- Reply    the inner reply
-- Sent only once, like the inner script.
local innerArg = 1
local lock = KEYS[1]
local reply = run(ARGV[innerArg], KEYS, K, ARGV, A + innerArg)
local key = lock .. (string.find(lock, '{', 1, true) and '' or ':{' .. lock .. '}') .. ':holdfast_value'
-- An ACL need not permit the key. From Redis 7.0 on, asking first keeps that out of ACL LOG.
-- A value that remains is never reported, and expires.
if (reply[1] == 1 or reply[1] == 2) and (not redis.acl_check_cmd or redis.acl_check_cmd('DEL', key)) then
  redis.pcall('DEL', key)
end
return reply
