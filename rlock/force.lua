-- Force: free the lock whoever holds it, and tell the waiters.
-- KEYS[1]  name                hash: owner -> hold count
-- ARGV[1]  PUBLISH, SPUBLISH or BOTH                 ARGV[2]  channel
-- returns  {1, 0} freed; {0, 0} nobody held it; {2, text} freed, but the waiters could not be told
-- A key of another type is an error of HLEN and stays. So does a hash that is no lock, see other.lua.
local fields = redis.call('HLEN', KEYS[1])
if fields == 0 then
  redis.call('HDEL', KEYS[1], '') -- changes nothing; a replica must not answer for the lock
  return {0, 0}
end
if fields > 1 and redis.call('HEXISTS', KEYS[1], 'mode') == 0 then
  return redis.error_reply('WRONGTYPE the key holds a hash that is not a lock')
end
redis.call('DEL', KEYS[1])
if ARGV[1] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[2], '0') end
local told = redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], '0')
if type(told) == 'table' and told.err then return {2, told.err} end
return {1, 0}
