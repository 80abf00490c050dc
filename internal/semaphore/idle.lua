-- Runs another script of either semaphore type, and then makes the semaphore expire when
-- it has been idle. It wraps every operation of a semaphore with WithIdleExpiry, except
-- for inspection. idle.go explains the protocol.
-- KEYS[1]  number of free permits: string
-- KEYS[2]  holders: sorted set, scored by expiry; the inner script's other keys follow
-- ARGV[1]  idle time, ms
-- ARGV[2]  how much longer than KEYS[1] the holders are kept, ms
-- ARGV[3]  name of the inner script, whose arguments follow; empty: only set the TTLs
-- Reply    the inner reply, or {1, 0} without an inner script
-- Idempotent if the inner script is. It creates no key.
if not string.match(ARGV[1], '^[1-9]%d*$') or #ARGV[1] > 12 then
  return redis.error_reply('ERR idle time must be a whole number of milliseconds of at most 12 digits, got ' .. ARGV[1])
end
local innerArg = 3
local tenYears = 315360000000
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- Returns the TTL that ends the idle time after the last lease. A Redisson permit without
-- a lease counts as ten years.
local function needed()
  local last = tonumber(redis.call('ZRANGE', KEYS[2], -1, -1, 'WITHSCORES')[2] or 0)
  return math.min(math.max(math.ceil(last - now), 0), tenYears) + ARGV[1]
end

local neededBefore, ok, reply = needed(), true, {1, 0}
-- An inner script that fails may already have created the semaphore.
if ARGV[innerArg] ~= '' then ok, reply = pcall(run, ARGV[innerArg], KEYS, K, ARGV, A + innerArg) end

if pcall(run, 'counter.read', KEYS, K, {}, 0) then -- otherwise it is unrelated data
  -- A TTL that the leases explain shrinks when they are released. A longer one was set by
  -- Redisson or with a longer idle time, and is kept. One of many years stood for a
  -- permit without a lease, which Redisson may have released since.
  local ttl, current = needed(), redis.call('PTTL', KEYS[1])
  if current > neededBefore + 1000 and current < tenYears / 2 then ttl = math.max(ttl, current) end
  redis.call('PEXPIRE', KEYS[2], ttl + ARGV[2])
  redis.call('PEXPIRE', KEYS[1], ttl)
end
if not ok then error(reply, 0) end
return reply
