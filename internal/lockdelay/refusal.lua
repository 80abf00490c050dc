-- Builds the reply to an acquire that has found the lock taken. It changes nothing.
-- KEYS[1]  lock of any type
-- ARGV[1]  ":write" for a read/write lock, otherwise empty
-- Reply    {0, ttl ms}     a holder has the lock (-1: no TTL)
--          {0, ttl ms, 4}  a lock delay has it, for that long at most
local ttl = redis.call('PTTL', KEYS[1])
if ttl >= 0 and redis.call('HEXISTS', KEYS[1], 'holdfast-lock-delay:1000000000000000' .. ARGV[1]) == 1 then
  return {0, ttl, 4}
end
return {0, ttl}
