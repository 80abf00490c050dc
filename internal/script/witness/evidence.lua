-- The rules that decide whether a server may have lost locks. They compare the server with an
-- earlier epoch (see epoch.lua), and change nothing.

-- Returns what the rules need to know about the server, or nil if INFO does not identify it.
local function describeServer(replication)
  local general, calls = info('server'), info('commandstats')
  local server = {
    id = shortID(replication, 'master_replid'),
    previousID = shortID(replication, 'master_replid2'),
    run = shortID(general, 'run_id'),
    uptime = 1000 * number(general, 'uptime_in_seconds'),
    countsCalls = has(calls, 'cmdstat_'),
    flushes = 0,
    -- Resharding brings markers and clients from nodes that this one has not replaced. The
    -- commands are those of a migration by key, and of the atomic ones of Valkey and Redis.
    imported = has(general, '_mode:cluster') and
      (has(calls, '_restore-asking:') or has(calls, '|syncslots:') or has(calls, '|migration:')),
  }
  for _, command in ipairs({'flushall', 'flushdb', 'swapdb'}) do
    server.flushes = server.flushes + (string.match(calls, 'cmdstat_' .. command .. ':calls=(%d+)') or 0)
  end
  return server.run and server
end

-- Reports whether the server has been the master ever since the epoch. A master also changes its
-- replication ID when it gets its first replica, or has had none for long.
local function isSameMaster(server, epoch)
  return epoch.id == server.id or epoch.run == server.run and not string.find(server.previousID or '', '[^0]')
end

-- Reports whether the server has taken the place of the epoch's master.
local function hasReplaced(server, epoch)
  return not isSameMaster(server, epoch) and (not server.imported or epoch.run == server.run or epoch.id == server.previousID)
end

-- Reports whether locks may have been lost, given that a client knew an earlier epoch than the
-- current one. A marker that has merely expired or been evicted is no sign of that.
local function clientShowsLoss(server, known, current, request)
  if isSameMaster(server, known) then
    if request.old == '1' then return false end
    local flushed = current.flushes ~= known.flushes or not server.countsCalls
    -- Tests flush the database between cases, and its only user knows that this lost no lock.
    if request.holds == '0' then return flushed and known.user ~= request.token end
    -- A holder keeps the marker from expiring. Unless that was evicted, it has been deleted, or
    -- the holder was suspended for longer than its locks may have lasted.
    return flushed or number(info('stats'), 'evicted_keys') == 0
  end
  -- The uptime includes loading, so it cannot show a holder that a restart is over.
  local restarted = known.run ~= server.run and (request.holds == '1' or server.uptime < tonumber(request.life))
  return hasReplaced(server, known) and (request.old == '0' or restarted)
end

-- Reports whether the only sign of a loss is that the client knew an unrelated server; see
-- grace_proxy.go.
local function mayBeOtherShard(server, marked, known)
  return not (marked and hasReplaced(server, marked)) and known.run ~= server.run and known.id ~= server.previousID
end
