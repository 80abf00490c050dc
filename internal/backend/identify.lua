-- Identifies the server by its replication ID, which changes whenever a process starts or
-- is promoted. failover.go explains its use.
-- KEYS[1]  a key of any type, which need not exist; the command is routed by it
-- Reply    {1, ID, promoted}  promoted is 1 if the server was a replica before, otherwise 0
--          {1, ''}            the user may not run INFO
--          READONLY or NOREPLICAS if the server accepts no writes, and so cannot verify holds
-- Idempotent: it changes nothing.
-- From Redis 7.0, checking the permission first keeps a denial out of the ACL log.
local function try(...)
  if redis.acl_check_cmd then
    local known, permitted = pcall(redis.acl_check_cmd, ...)
    if not (known and permitted) then return nil end
  end
  return redis.pcall(...)
end
local function isRefusal(reply)
  return type(reply) == 'table' and (string.find(reply.err, 'READONLY ', 1, true) or string.find(reply.err, 'NOREPLICAS ', 1, true))
end
-- The no-op write goes to a key that never exists, because KEYS[1] may not be a hash and
-- Redis would count the error. The name is derived as in keys.derived. An ACL of exact key
-- names or a migrating slot leaves only KEYS[1].
local unused = KEYS[1] .. (string.find(KEYS[1], '{', 1, true) and '' or ':{' .. KEYS[1] .. '}') .. ':holdfast_unused'
local write = try('HDEL', unused, '')
if write ~= 0 and not isRefusal(write) then write = try('HDEL', KEYS[1], 'holdfast:no-such-field') end
if isRefusal(write) then return write end
local info = try('INFO', 'replication')
if type(info) ~= 'string' then return {1, ''} end
if string.find(info, 'role:slave', 1, true) then
  return redis.error_reply("READONLY You can't write against a read only replica.")
end
return {1, string.match(info, 'master_replid:(%x+)') or '', string.find(info, 'master_replid2:0*[1-9a-f]') and 1 or 0}
