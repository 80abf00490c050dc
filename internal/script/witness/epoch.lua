-- The epoch marker is a hash with a TTL; see grace.go.
--   epoch   "<name> <replication ID> <run ID> <flushes> <user> <pause>"
--           flushes  how many of the server's flushes and swaps have not removed this marker
--           user     the token of the only client that has seen the epoch, or *
--           pause    0 before a grace period, "over" after it, and otherwise its length in ms.
--                    It lasts while the TTL exceeds twice the marker's life.
--   period  "<name> <predecessor> <receipt>", if the epoch of that name began with its grace
--           period, after a restart or promotion, and so has granted nothing yet
--           predecessor  the name of the epoch before it
--           receipt      the one that ends the period early (see receipt.lua), or -
-- An epoch has at most one grace period.

local function parseEpoch(value)
  local name, id, run, flushes, user, pause = string.match(value or '', '^(%w+) (%x+) (%x+) (%d+) (%S+) (%w+)$')
  return name and {name = name, id = id, run = run, flushes = tonumber(flushes), user = user, pause = pause}
end

-- Returns the server's epoch, given the one in its marker and the one that the client knew. Each
-- may be nil. It also returns whether locks may have been lost, and any new field "period".
local function currentEpoch(server, marked, known, request)
  local epoch, lost, period = marked, false, nil
  if not (marked and isSameMaster(server, marked)) then
    epoch = {name = request.name, run = server.run, flushes = server.flushes, user = marked and marked.user or request.token,
      pause = '0', ttl = 0}
    lost = marked and hasReplaced(server, marked)
  end
  if lost then
    -- A lossless failover must not cut short the period of a lossy one just before it.
    local wasPaused = marked.ttl > 2 * request.life and marked.pause ~= '0'
    period = {epoch.name, marked.name, wasPaused and '-' or marked.id .. marked.run .. server.id}
  elseif known and known.name ~= epoch.name and clientShowsLoss(server, known, epoch, request) then
    lost, period = true, not marked and server.flushes == 0 and not isSameMaster(server, known) and {epoch.name, known.name, '-'}
  end
  epoch.id, epoch.flushes = server.id, server.flushes
  return epoch, lost, period and table.concat(period, ' ')
end

-- Applies the request to a grace period that has not ended. Returns the epoch's predecessor, or
-- empty, and 1 if the period still awaits a receipt, otherwise 0.
local function updatePeriod(marker, epoch, known, request)
  local name, predecessor, receipt = string.match(redis.call('HGET', marker, 'period') or '', '^(%w+) (%w+) (%S+)$')
  if name ~= epoch.name then return '', 0 end -- a client of an earlier release began this epoch
  if receipt == '-' then return predecessor, 0 end
  -- The receipt says nothing about an epoch that was neither this one nor its predecessor.
  local knowsOther = known and request.old == '0' and known.name ~= name and known.name ~= predecessor
  if request.receipt == receipt and not knowsOther then
    epoch.ttl = 2 * request.life
    return '', 0
  end
  if request.fix == '0' and not knowsOther then return predecessor, 1 end
  redis.call('HSET', marker, 'period', name .. ' ' .. predecessor .. ' -')
  return predecessor, 0
end

-- Updates the marker. Returns its field "epoch", what is left of the grace period in ms, and the
-- results of updatePeriod. Returns nothing if the server cannot be identified, and an empty field
-- and -1 if the client should first look for a proxy.
local function updateEpoch(marker, request, replication)
  local life = tonumber(request.life)
  local stored, storedTTL = redis.call('HGET', marker, 'epoch'), redis.call('PTTL', marker)
  local epoch, known, lost, period = parseEpoch(stored), parseEpoch(request.known), false, nil
  if epoch then epoch.ttl = storedTTL end
  -- Describing the server is slow, so it needs a reason. A renewal of the marker is one, because
  -- it has to discount the flushes of other databases.
  if not epoch or epoch.id ~= shortID(replication, 'master_replid') or known and known.name ~= epoch.name or storedTTL < life then
    local server = describeServer(replication)
    if not server then return end
    local marked = epoch
    epoch, lost, period = currentEpoch(server, marked, known, request)
    if lost and epoch.pause == '0' and request.doubts == '1' and mayBeOtherShard(server, marked, known) then return '', -1 end
  end

  if epoch.ttl < life then epoch.ttl = 2 * life end
  if lost and epoch.pause == '0' then epoch.pause, epoch.ttl = request.grace, epoch.ttl + request.grace end
  -- If the server's clock jumps back, the TTL grows. That must not start or prolong a pause.
  epoch.ttl = math.min(epoch.ttl, 2 * life + (tonumber(epoch.pause) or 0))
  -- If an ACL forbids a TTL, fail before creating the key.
  if storedTTL == -2 then redis.call('PEXPIRE', marker, life) end
  if period then redis.call('HSET', marker, 'period', period) end
  local predecessor, awaitsReceipt
  if epoch.ttl > 2 * life then predecessor, awaitsReceipt = updatePeriod(marker, epoch, known, request) end
  if epoch.pause ~= '0' and epoch.ttl <= 2 * life then epoch.pause = 'over' end

  local user = epoch.user == request.token and epoch.user or '*'
  local value = table.concat({epoch.name, epoch.id, epoch.run, epoch.flushes, user, epoch.pause}, ' ')
  if value ~= stored then redis.call('HSET', marker, 'epoch', value) end
  if epoch.ttl ~= storedTTL then redis.call('PEXPIRE', marker, string.format('%.0f', epoch.ttl)) end
  return value, math.max(epoch.ttl - 2 * life, 0), predecessor, awaitsReceipt
end
