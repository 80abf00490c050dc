-- Returns a counter, and fails if the key holds anything but an integer in the form that Redis
-- and Redisson write. Changes nothing.
-- KEYS[1]  the counter: string
-- Reply    its text, or false if it does not exist
local stored = redis.pcall('GET', KEYS[1])
if type(stored) == 'table' then
  if not string.find(stored.err, 'WRONGTYPE') then error(stored, 0) end
elseif not stored or stored == '0' or string.match(stored, '^%-?[1-9]%d*$') and math.abs(stored) <= 2 ^ 63 then
  return stored
end
error('WRONGTYPE the key stores other data, not a semaphore or latch', 0)
