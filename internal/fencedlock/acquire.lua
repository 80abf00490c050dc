-- Like rlock/acquire.lua, and issues a fencing token to a new owner. The token is the
-- previous one plus 1 or the server's time in microseconds, whichever is larger, so
-- tokens increase even if the stored one was lost.
-- KEYS[1]  lock: hash, owner -> hold count
-- KEYS[2]  latest token: string
-- ARGV[1]  lease, ms
-- ARGV[2]  owner
-- ARGV[3]  hold count before this call
-- ARGV[4]  TTL of the token, ms; 0: none
-- ARGV[5]  placeholder ID of a transfer to take up; empty: an ordinary acquire
-- ARGV[6]  PUBLISH, SPUBLISH or BOTH, used after a transfer; empty: do not publish
-- ARGV[7]  channel
-- Reply    {1, count, token as text}  acquired
--          {0, ttl ms}                held by another owner (-1: no TTL)
--          {0, ms, 4}                 kept by a lock delay
--          {-1, 0}                    the owner's hold, or the transfer, is gone
-- Idempotent: a duplicate finds the owner's hold and returns the stored token.
local owner, before, transferID = ARGV[2], tonumber(ARGV[3]), ARGV[5]
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR lease must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
if not string.match(ARGV[4], '^%d+$') or #ARGV[4] > 12 then
  return redis.error_reply('ERR retention must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[4])
end

local count = redis.call('HGET', KEYS[1], owner)
if count and not tonumber(count) then return redis.error_reply('ERR hash value is not an integer') end
if not count and (before > 0 or transferID ~= '' and redis.call('HEXISTS', KEYS[1], transferID) == 0) then
  redis.call('HDEL', KEYS[1], owner) -- no-op write: fails on a replica
  return {-1, 0}
end
local ttl = redis.call('PTTL', KEYS[1]) -- -2: the lock is free
if not count and transferID == '' and ttl ~= -2 then
  redis.call('HDEL', KEYS[1], owner)
  local isDelay = ttl >= 0 and redis.call('HEXISTS', KEYS[1], 'holdfast-lock-delay:1000000000000000') == 1
  return {0, ttl, isDelay and 4 or nil}
end

-- The token is an int64. It is handled as text because Lua numbers are exact only up to
-- 2^53.
local token, maxToken = redis.call('GET', KEYS[2]), '9223372036854775807'
if token and token ~= '0' then
  local digits = string.match(token, '^%-?([1-9]%d*)$')
  if not digits then return redis.error_reply('ERR token is not an integer') end
  if #digits > 19 or #digits == 19 and digits > maxToken and token ~= '-9223372036854775808' then
    return redis.error_reply('ERR token is not an integer in the 64-bit range')
  end
end
if not count or not token then
  if token == maxToken then return redis.error_reply('ERR increment or decrement would overflow the token') end
  local time = redis.call('TIME')
  -- Build a string: Lua would format a number with only 14 digits.
  local now = time[1] .. string.format('%06d', time[2])
  if token and tonumber(token) >= tonumber(now) then
    redis.call('INCR', KEYS[2])
  else
    redis.call('SET', KEYS[2], now)
  end
  token = redis.call('GET', KEYS[2])
end
if ARGV[4] ~= '0' then redis.call('PEXPIRE', KEYS[2], ARGV[4]) end

-- When taking up a transfer, the lease replaces its TTL, even a longer one.
local takingUp = transferID ~= '' and not count
count = math.max(tonumber(count) or 0, before + 1)
redis.call('HSET', KEYS[1], owner, count)
if transferID ~= '' then redis.call('HDEL', KEYS[1], transferID) end
if takingUp or ttl < tonumber(ARGV[1]) then
  local result = redis.pcall('PEXPIRE', KEYS[1], ARGV[1])
  if type(result) == 'table' and result.err then
    -- Rejected, for example by an ACL. A lock without a TTL would never expire.
    redis.call('HDEL', KEYS[1], owner)
    return result
  end
end
if takingUp then
  -- Redisson's waiters sleep for the TTL that they last saw, which may now be too long.
  if ARGV[6] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[7], '0') end
  if ARGV[6] ~= '' then redis.pcall(ARGV[6] == 'BOTH' and 'PUBLISH' or ARGV[6], ARGV[7], '0') end
end
return {1, count, token}
