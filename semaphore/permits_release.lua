-- Release permits by their ids.
-- KEYS[1], KEYS[2] as in permits_acquire.lua            KEYS[3]  receipt: string, what this call has answered
-- ARGV[1]  the ids             ARGV[2]  PUBLISH, SPUBLISH or BOTH; empty: nobody is to be told           ARGV[3]  channel
-- ARGV[4]  1: the caller is not the holder: leave a receipt, and report expired ids as gone
-- returns  {1, 0} all given back; {-1, n} n of them were gone, the others are given back
--          {2, text} given back, but the waiters could not be told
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
    local till = redis.call('ZSCORE', KEYS[2], id)
    expired[id] = till and tonumber(till) <= now
  end
  redis.call('SET', KEYS[3], 0, 'PX', 60000)
end
local back, gone = {}, 0
for i = 1, #ARGV[1], 16 do
  local id = string.sub(ARGV[1], i, i + 15)
  local removed = redis.call('ZREM', KEYS[2], id) == 1
  if removed then back[#back + 1] = id end -- an expired permit becomes free too
  if not removed or expired[id] then gone = gone + 1 end
end
if ARGV[4] == '1' and gone > 0 then redis.call('SET', KEYS[3], gone, 'PX', 60000) end
local answer = {gone > 0 and -1 or 1, gone}
if #back == 0 or redis.call('EXISTS', KEYS[1]) == 0 then return answer end
local free = redis.pcall('INCRBY', KEYS[1], #back)
if type(free) == 'table' then -- refused, so whoever looks next is to take them back, as those of the dead
  for _, id in ipairs(back) do redis.call('ZADD', KEYS[2], 1, id) end
  if ARGV[4] == '1' then redis.call('DEL', KEYS[3]) end
  return free
end
if ARGV[2] == '' or free <= 0 then return answer end
if ARGV[2] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[3], free) end
local told = redis.pcall(ARGV[2] == 'BOTH' and 'PUBLISH' or ARGV[2], ARGV[3], free)
if gone == 0 and type(told) == 'table' and told.err then return {2, told.err} end
return answer
