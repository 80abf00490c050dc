-- The recovery marker is a permanent hash; see confirm.go.
--   <acks>  "<replication ID>:<start in ms>". Each number of acknowledgements has its own start.
--   until   the end of the longest delay, in ms
--   due     the latest failure to start the marker, in ms
-- Only "holdfast show" reads the last two.

-- Returns the age of the marker in ms, and starts it once for each replication ID. Returns -1
-- if it cannot start.
local function recoveryAge(marker, acks, delay, now, id, replication)
  local stored, ends = unpack(redis.call('HMGET', marker, acks, 'until'))
  local start = stored and string.sub(stored, 1, 40) == id and tonumber(string.sub(stored, 42))
  if start and start <= now then
    if start + delay > math.max(now, tonumber(ends) or 0) then
      redis.call('HSET', marker, 'until', string.format('%.0f', start + delay))
    end
    return now - start
  end
  redis.call('HSET', marker, 'due', string.format('%.0f', now))
  -- Until enough replicas follow this server, they may be acknowledging renewals for the old
  -- primary, whose holders would outlast the delay.
  local _, online = string.gsub(replication, 'state=online', '')
  if online < tonumber(acks) then return -1 end
  redis.call('HSET', marker, acks, string.format('%s:%.0f', id, now), 'until', string.format('%.0f', now + delay))
  redis.call('HDEL', marker, 'due')
  return 0
end
