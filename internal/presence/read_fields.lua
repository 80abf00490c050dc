-- Reads the hash fields of a lock: its owners and, for a read/write lock, "mode". Changes
-- nothing.
-- KEYS[1]  the lock
-- Reply    {field, ...}; empty with more than 1000 readers. A field that is too long to
--          be an owner is omitted.
local reply = {}
if redis.call('HLEN', KEYS[1]) <= 1001 then
  for _, field in ipairs(redis.call('HKEYS', KEYS[1])) do
    if #field <= 100 then reply[#reply + 1] = field end
  end
end
return reply
