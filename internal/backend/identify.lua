-- Identifies the server by its replication ID, which changes whenever a process starts or
-- is promoted. failover.go explains its use.
-- KEYS[1]  not accessed; the command is routed by it
-- Reply    {1, ID}  the ID is empty if the user may not run INFO
--          READONLY on a replica
-- Idempotent: it writes nothing.
-- From Redis 7.0, checking the permission first keeps a denial out of the ACL log.
if redis.acl_check_cmd then
  local known, permitted = pcall(redis.acl_check_cmd, 'INFO', 'replication')
  if not (known and permitted) then return {1, ''} end
end
local info = redis.pcall('INFO', 'replication')
if type(info) ~= 'string' then return {1, ''} end
if string.find(info, 'role:slave', 1, true) then
  return redis.error_reply("READONLY You can't write against a read only replica.")
end
return {1, string.match(info, 'master_replid:(%x+)') or ''}
