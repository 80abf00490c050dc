-- Returns the owner of one side of the lock, or one of several readers. Changes nothing.
-- KEYS[1]  lock: hash, as in read_acquire.lua
-- ARGV[1]  "read" or "write"
-- Reply    {1, owner}, or {0, 0} if that side is not held
redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
local checked = run('data.check', {KEYS[1]}, 0, {'some', ''}, 0)
if checked.err then return checked end
local mode = redis.call('HGET', KEYS[1], 'mode')
-- There is no writer in read mode, so do not search the readers for one.
if mode and not (mode == 'read' and ARGV[1] == 'write') then
  for _, field in ipairs(redis.call('HKEYS', KEYS[1])) do
    if field ~= 'mode' and (string.sub(field, -6) == ':write') == (ARGV[1] == 'write') then return {1, field} end
  end
end
return {0, 0}
