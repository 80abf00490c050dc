-- Witness: identify the server, and report whether it may grant new locks. It follows a
-- batch on the same connection (confirm.go, grace.go), and holders send it by itself
-- (backend/failover.go). The other files of this directory define the functions that it calls.
-- KEYS[1]  with a recovery delay, the recovery marker; with a grace period, the epoch marker.
--          With acknowledgements, either one also has "write" -> 1.
--          Otherwise a key of any type, which need not exist; the command is routed by it.
-- ARGV[1]  the request, as "name=value,..."; see witnessRequest in witness.go
-- Reply    {1, ID, promoted, now, age, epoch, grace, predecessor, awaits, memory}
--          ID           the replication ID, or empty if INFO does not show it
--          promoted     1 if the server has been a replica
--          now          server time in microseconds, with acknowledgements or a recovery delay
--          age          see recovery.lua
--          epoch to awaits  see epoch.lua; epoch is empty if there is no epoch marker
--          memory       see memory.lua; empty if it was not read
--          READONLY or NOREPLICAS if the server accepts no writes, and so cannot verify holds
-- Idempotent: a marker starts once for each replication ID, and an epoch has at most one
-- grace period.
local marker, request = KEYS[1], {}
for name, value in string.gmatch(ARGV[1], '(%a+)=([^,]*)') do request[name] = value end
local acks, delay, grace = request.acks, tonumber(request.delay), tonumber(request.grace)
local confirms = acks ~= '0' or delay > 0

-- A write that changes nothing. It fails on a replica. At maxmemory it succeeds, and Redis
-- then accepts the script's other writes.
if confirms then
  redis.call('HDEL', marker, '')
  -- From Redis 7.2, WAIT covers only the connection's own effective writes. A renewal may
  -- have made none, but it relies on the earlier write that it found.
  if acks ~= '0' then redis.call('HSET', marker, 'write', '1') end
else
  local function isRefusal(reply)
    return type(reply) == 'table' and (has(reply.err, 'READONLY ') or has(reply.err, 'NOREPLICAS '))
  end
  -- A key that is no marker may not be a hash, and Redis would count the error. So the write
  -- goes to one that never exists, whose name is derived as in keys.derived. An ACL of exact
  -- key names or a migrating slot leaves only KEYS[1].
  local unused = marker .. (has(marker, '{') and '' or ':{' .. marker .. '}') .. ':holdfast_unused'
  local write = grace == 0 and try('HDEL', unused, '')
  if write ~= 0 and not isRefusal(write) then write = try('HDEL', marker, 'holdfast:no-such-field') end
  if isRefusal(write) then return write end
end

local time = confirms and redis.call('TIME')
local micros = time and time[1] * 1000000 + time[2] or 0
local replication = delay > 0 and redis.call('INFO', 'replication') or info('replication')
if has(replication, 'role:slave') then -- a writable replica
  return redis.error_reply("READONLY You can't write against a read only replica.")
end
-- Unlike the run ID, the replication ID changes whenever a process is promoted.
local id = string.match(replication, 'master_replid:(%x+)')
local promoted = string.find(replication, 'master_replid2:0*[1-9a-f]')
if delay > 0 and not id then return redis.error_reply('ERR INFO does not report master_replid') end

local age, epoch, graceLeft, predecessor, awaitsReceipt
if delay > 0 then
  age = recoveryAge(marker, acks, delay, math.floor(micros / 1000), id, replication)
elseif grace > 0 and id then
  epoch, graceLeft, predecessor, awaitsReceipt = updateEpoch(marker, request, replication)
end
local memory = id and request.memory == '1' and readMemory() or {}
return {1, id or '', promoted and 1 or 0, micros, age or 0, epoch or '', graceLeft or 0, predecessor or '', awaitsReceipt or 0, memory}
