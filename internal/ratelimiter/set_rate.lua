-- Sets the rate and the interval, and keeps the grants and the type.
-- KEYS[1] to KEYS[7]  as in acquire.lua
-- KEYS[8]  receipt: string. For an update, it records a recent change of the interval.
-- ARGV[1]  rate
-- ARGV[2]  interval, ms
-- ARGV[3]  keep-alive, ms; 0: keep the stored one
-- ARGV[4]  1: this is an update by acquire.lua, which has validated the stored settings
-- Reply    {1, 1 if a limiter without a keep-alive has got one}
--          {0, 0}  the update has to wait
-- Idempotent: a duplicate within a minute finds the receipt, and so cannot undo a later
-- change. A duplicate of an update can, until the next acquire updates the rate again.
local update = ARGV[4] == '1'
if not update and redis.call('PEXPIRE', KEYS[8], 60000) == 1 then return {1, tonumber(redis.call('GET', KEYS[8]))} end
local config = redis.call('HMGET', KEYS[1], 'rate', 'type', 'keepAliveTime', 'interval')
if not config[1] and redis.call('EXISTS', KEYS[1]) == 1 then
  return redis.error_reply('WRONGTYPE The key stores something other than a rate limiter')
end
local perClient, interval = config[2] == '1', tonumber(ARGV[2])
local old, free = tonumber(config[1] or ''), tonumber(redis.call('GET', KEYS[2]) or '')
local keepAlive = tonumber(ARGV[3] ~= '0' and ARGV[3] or config[3] or 0) or 0
if keepAlive > 0 then keepAlive = math.max(keepAlive, interval) end
local startsToExpire = old and keepAlive > 0 and (tonumber(config[3] or 0) or 0) <= 0 and 1 or 0
-- Store the receipt first, so that a user without the SET permission changes nothing.
if not update then
  redis.call('SET', KEYS[8], startsToExpire, 'PX', 60000)
elseif tonumber(config[4]) ~= interval then
  -- The shorter interval forgets grants, which the longer one then allows again. If clients
  -- with both took turns freely, they would exceed both rates. So an interval stays for the
  -- time that the shorter one needs to grant the longer one's rate, at most the longer one.
  local short, long = {old, tonumber(config[4])}, {tonumber(ARGV[1]), interval}
  if short[2] > long[2] then short, long = long, short end
  local stay = math.min(math.ceil(long[1] / short[1]) * short[2], long[2])
  if not redis.call('SET', KEYS[8], 0, 'NX', 'PX', stay) then return {0, 0} end
end
redis.call('HSET', KEYS[1], 'rate', ARGV[1], 'interval', ARGV[2], 'keepAliveTime', keepAlive, 'type', perClient and '1' or '0')
if old and old < 1e15 and free then
  -- The counter may become negative. Clamped to 0, it would keep the old rate under load.
  redis.call('SET', KEYS[2], free + ARGV[1] - old, 'KEEPTTL')
elseif free then
  redis.call('DEL', KEYS[2]) -- prune.lua recounts it
end
if keepAlive > 0 then
  for i = 1, 6 do redis.call('PEXPIRE', KEYS[i], math.max(keepAlive, interval + 1)) end
elseif perClient then
  for _, i in ipairs({3, 5, 6}) do redis.call('PEXPIRE', KEYS[i], interval + 1) end
end
return {1, startsToExpire}
