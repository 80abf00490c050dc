-- Releases permits of a PermitSemaphore by their IDs, and notifies the waiters.
-- KEYS[1], KEYS[2]  as in permits_acquire.lua
-- KEYS[3]  receipt: string, this call's number of gone IDs (only with a receipt, below)
-- ARGV[1]  permit IDs, concatenated
-- ARGV[2]  PUBLISH, SPUBLISH or BOTH; empty: do not publish
-- ARGV[3]  channel
-- ARGV[4]  1: the caller is not the holder; store a receipt, report expired IDs as gone
-- Reply    {1, 0}      all released
--          {-1, n}     n were already gone; the others are released
--          {2, error}  released, but publishing failed
-- Idempotent: only IDs that are removed are added to the free permits. With a receipt, a
-- duplicate also returns the original result.
if ARGV[4] == '1' and redis.call('PEXPIRE', KEYS[3], 60000) == 1 then
  local gone = tonumber(redis.call('GET', KEYS[3]))
  return {gone > 0 and -1 or 1, gone}
end
local expired = {}
if ARGV[4] == '1' then
  local time = redis.call('TIME')
  local now = time[1] * 1000 + math.floor(time[2] / 1000)
  for i = 1, #ARGV[1], 16 do
    local id = string.sub(ARGV[1], i, i + 15)
    local expiry = redis.call('ZSCORE', KEYS[2], id)
    expired[id] = expiry and tonumber(expiry) <= now
  end
  redis.call('SET', KEYS[3], 0, 'PX', 60000)
end
local released, gone = {}, 0
for i = 1, #ARGV[1], 16 do
  local id = string.sub(ARGV[1], i, i + 15)
  -- While the slot migrates, ZREM fails once this script has emptied the set. The removed
  -- permits must still be counted, because a retry would not find them.
  local removed = (#released == 0 and redis.call('ZREM', KEYS[2], id) or redis.pcall('ZREM', KEYS[2], id)) == 1
  if removed then released[#released + 1] = id end -- an expired permit becomes free too
  if not removed or expired[id] then gone = gone + 1 end
end
if ARGV[4] == '1' and gone > 0 then redis.call('SET', KEYS[3], gone, 'PX', 60000) end
local reply = {gone > 0 and -1 or 1, gone}
if #released == 0 or redis.call('EXISTS', KEYS[1]) == 0 then return reply end
local free = redis.pcall('INCRBY', KEYS[1], #released)
if type(free) == 'table' then
  -- Rejected. Restore the entries as expired, so that the next acquire reclaims them.
  for _, id in ipairs(released) do redis.call('ZADD', KEYS[2], 1, id) end
  if ARGV[4] == '1' then redis.call('DEL', KEYS[3]) end
  run('counter.read', KEYS, K, {}, 0) -- explains other data
  return free
end
if ARGV[2] == '' or free <= 0 then return reply end
if ARGV[2] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[3], free) end
local published = redis.pcall(ARGV[2] == 'BOTH' and 'PUBLISH' or ARGV[2], ARGV[3], free)
if gone == 0 and type(published) == 'table' and published.err then return {2, published.err} end
return reply
