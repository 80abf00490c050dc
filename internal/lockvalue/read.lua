-- Returns the exclusive holder of a lock of any type, and its value. Changes nothing.
-- KEYS[1]  lock: hash, owner -> hold count; the value's key is derived as in keep.lua
-- ARGV[1]  the owner that the caller already knows; may be empty
-- Reply    {1, ttl ms, owner, value}  held (-1: no TTL)
--          {1, ttl ms}                held by the known owner
--          {0, 0}                     free, or held only by readers
local lock = KEYS[1]
-- No-op write: fails on a replica. Any other failure, such as a full disk, does not
-- prevent reading. From Redis 7.0, checking the permission keeps a denial out of the ACL log.
local mayWrite = not redis.acl_check_cmd or select(2, pcall(redis.acl_check_cmd, 'HDEL', lock, '')) ~= false
local written = mayWrite and redis.pcall('HDEL', lock, '')
if type(written) == 'table' and string.find(written.err, 'READONLY ', 1, true) then return written end
local ttl = redis.call('PTTL', lock)
if ttl == -2 then return {0, 0} end
if ARGV[1] ~= '' and redis.call('HGET', lock, ARGV[1]) then return {1, ttl} end

local mode = redis.call('HGET', lock, 'mode')
if mode == 'read' then return {0, 0} end
if mode ~= 'write' and (mode or redis.call('HLEN', lock) > 1) then
  return redis.error_reply('WRONGTYPE the key stores other data: a hash that is not a lock')
end
-- A writer that also reads has three fields. More may be data that is too large to list.
if mode and redis.call('HLEN', lock) > 3 then
  local checked = run('data.check', {lock}, 0, {'some', ''}, 0)
  if checked.err then return checked end
end
for _, owner in ipairs(redis.call('HKEYS', lock)) do
  if not mode or string.sub(owner, -6) == ':write' then
    local key = lock .. (string.find(lock, '{', 1, true) and '' or ':{' .. lock .. '}') .. ':holdfast_value'
    -- While the slot migrates, the value may be on the other node. A command with two
    -- keys then fails, instead of finding no value.
    local value = redis.call('EXISTS', lock, key) == 2 and redis.call('HGET', key, owner) or ''
    return {1, ttl, owner, string.sub(value, 2)}
  end
end
return {0, 0}
