-- Witness: report for how long this server has been the primary with its current data.
-- It is sent by itself after a batch, on the same connection; see confirm.go.
-- KEYS[1]  marker, a hash: ARGV[1] -> "<replication ID>:<start in ms>"; "write" -> 1.
--          Only "holdfast show" reads the other fields, which are times in ms: "until" is
--          the end of the longest delay, and "due" the latest failure to start the marker.
-- ARGV[1]  replicas that must acknowledge
-- ARGV[2]  the client's recovery delay in ms, or 0
-- returns  {server time in microseconds, age of the marker in ms}. The age is 0 without a
--          recovery delay, and -1 if too few replicas are online to start the marker.

-- A write that changes nothing. It fails on a replica. At maxmemory it succeeds, and Redis
-- then accepts the script's other writes.
redis.call('HDEL', KEYS[1], '')
-- From Redis 7.2, WAIT covers only the connection's own effective writes. A renewal may
-- have made none, but it relies on the earlier write that it found.
if ARGV[1] ~= '0' then redis.call('HSET', KEYS[1], 'write', '1') end

local time = redis.call('TIME')
local micros = time[1] * 1000000 + time[2]
if ARGV[2] == '0' then return {micros, 0} end

-- Unlike the run ID, the replication ID changes whenever a process is promoted.
local info = redis.call('INFO', 'replication')
local _, at = string.find(info, 'master_replid:', 1, true)
if not at then return redis.error_reply('ERR INFO does not report master_replid') end
if not string.find(info, 'role:master', 1, true) then -- a writable replica
  return redis.error_reply("READONLY You can't write against a read only replica.")
end
local id, now = string.sub(info, at + 1, at + 40), math.floor(micros / 1000)

-- Each number of acknowledgements has its own field, because it has its own start.
local marker, ends = unpack(redis.call('HMGET', KEYS[1], ARGV[1], 'until'))
local start = marker and string.sub(marker, 1, 40) == id and tonumber(string.sub(marker, 42))
if start and start <= now then
  if start + ARGV[2] > math.max(now, tonumber(ends) or 0) then
    redis.call('HSET', KEYS[1], 'until', string.format('%.0f', start + ARGV[2]))
  end
  return {micros, now - start}
end
redis.call('HSET', KEYS[1], 'due', string.format('%.0f', now))

-- Until enough replicas follow this server, they may be acknowledging renewals for the old
-- primary, whose holders would outlast the delay.
local _, online = string.gsub(info, 'state=online', '')
if online < tonumber(ARGV[1]) then return {micros, -1} end
redis.call('HSET', KEYS[1], ARGV[1], string.format('%s:%.0f', id, now), 'until', string.format('%.0f', now + ARGV[2]))
redis.call('HDEL', KEYS[1], 'due')
return {micros, 0}
