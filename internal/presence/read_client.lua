-- Reads fields of a client key. Changes nothing.
-- KEYS[1]  the client key
-- ARGV     field, maximum size in bytes, ...
-- Reply    {ttl ms, value, ...}; a value is empty if it is missing or too large.
--          {} if the key is missing or is not a hash.
local ttl = redis.call('PTTL', KEYS[1])
if ttl == -2 then return {} end
local reply = {ttl}
for i = 1, #ARGV, 2 do
  local value = redis.pcall('HGET', KEYS[1], ARGV[i]) or ''
  if type(value) == 'table' then
    if string.find(value.err, 'WRONGTYPE', 1, true) then return {} end
    return value
  end
  reply[#reply + 1] = #value <= tonumber(ARGV[i + 1]) and value or ''
end
return reply
