-- Witness: identify the server, and report whether it may grant new locks. It follows a
-- batch on the same connection (confirm.go, grace.go), and holders send it by itself
-- (backend/failover.go).
-- KEYS[1]  with a recovery delay, the recovery marker, a permanent hash:
--            ARGV[1] -> "<replication ID>:<start in ms>". Only "holdfast show" reads the
--            other fields, which are times in ms: "until" is the end of the longest delay,
--            and "due" the latest failure to start the marker.
--          with a grace period, the epoch marker, a hash with a TTL:
--            "epoch" -> "<name> <replication ID> <run ID> <flushes> <user> <pause>". flushes
--            counts the server's flushes before the epoch. user is the only client that has
--            seen it, or *. pause is 0 before a grace period, "over" after it, and otherwise
--            its length in ms. It lasts while the TTL exceeds twice ARGV[5].
--          with acknowledgements, either one also has "write" -> 1.
--          otherwise a key of any type, which need not exist; the command is routed by it
-- ARGV[1]  replicas that must acknowledge
-- ARGV[2]  recovery delay in ms, or 0
-- ARGV[3]  grace period in ms, or 0
-- ARGV[4]  1 to read the server's memory, otherwise 0
-- ARGV[5]  least TTL of the epoch marker, ms
-- ARGV[6]  the client's token
-- ARGV[7]  a name for a new epoch
-- ARGV[8]  the field "epoch" as the client last saw it, or empty
-- ARGV[9]  "old" if that marker may have expired or is another key, "old holder" if the client
--          also relies on a hold on this server, "idle" if it is not old and relies on no
--          hold, or empty
-- Reply    {1, ID, promoted, now, age, epoch, grace, policy, evicted, endangered}
--          ID        the replication ID, or empty if INFO does not show it
--          promoted  1 if the server has been a replica
--          now       server time in microseconds, if ARGV[1] or ARGV[2] is not 0
--          age       of the recovery marker in ms; -1 if too few replicas are online
--          epoch     the field of that name, or empty if there is no epoch marker
--          grace     what is left of the grace period, ms
--          policy    maxmemory-policy, or empty if it was not read or evicts nothing
--          evicted   how many keys the server has evicted
--          endangered  locks with a shorter TTL in ms are about to be evicted; 0 is none,
--                    and -1 is all
--          READONLY or NOREPLICAS if the server accepts no writes, and so cannot verify holds
-- Idempotent: a marker starts once for each replication ID, and an epoch has at most one
-- grace period, which counts from the start of the epoch.
local marker, acks, delay, grace = KEYS[1], ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local confirms = acks ~= '0' or delay > 0

-- Runs a command that may be forbidden. From Redis 7.0, checking the permission first keeps
-- a denial out of the ACL log.
local function try(...)
  if redis.acl_check_cmd then
    local known, permitted = pcall(redis.acl_check_cmd, ...)
    if not (known and permitted) then return nil end
  end
  return redis.pcall(...)
end
local function info(section)
  local text = try('INFO', section)
  return type(text) == 'string' and text or ''
end
local function has(text, part) return string.find(text, part, 1, true) end
local function number(text, field) return tonumber(string.match(text, '\n' .. field .. ':(%d+)')) or 0 end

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

-- Returns the age of the recovery marker, which it starts if necessary. Each number of
-- acknowledgements has its own field, because it has its own start.
local function recoveryAge()
  local now = math.floor(micros / 1000)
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

-- Updates the epoch marker. Returns its field, and what is left of the grace period.
local function updateEpoch()
  local life, token, state = tonumber(ARGV[5]), ARGV[6], ARGV[9]
  local format, shortID = '^(%w+) (%x+) (%x+) (%d+) (%S+) (%w+)$', string.sub(id, 1, 12)
  local stored, storedTTL = redis.call('HGET', marker, 'epoch'), redis.call('PTTL', marker)
  local name, markedID, run, flushes, user, pause = string.match(stored or '', format)
  local knownName, knownID, knownRun, knownFlushes, knownUser = string.match(ARGV[8], format)
  local ttl, mayHaveLost = storedTTL, false
  if markedID ~= shortID or knownName and knownName ~= name then
    local server, calls = info('server'), info('commandstats')
    local thisRun = string.match(server, 'run_id:(' .. string.rep('%x', 12) .. ')')
    if not thisRun then return '', 0 end
    -- Resharding brings markers and clients from nodes that this one has not replaced. The
    -- commands are those of a migration by key, and of the atomic ones of Valkey and Redis.
    local imported = has(server, '_mode:cluster') and
      (has(calls, '_restore-asking:') or has(calls, '|syncslots:') or has(calls, '|migration:'))
    local function isPredecessor(otherID, otherRun)
      return not imported or otherRun == thisRun or has(replication, 'master_replid2:' .. otherID)
    end
    -- A master also changes its ID when it gets its first replica, or has had none for long.
    -- Its epoch then continues.
    if markedID ~= shortID and (run ~= thisRun or promoted) then
      mayHaveLost = name and isPredecessor(markedID, run)
      name, run, flushes, user, pause, ttl = ARGV[7], thisRun, 0, user or token, '0', 2 * life
      for n in string.gmatch(calls, 'cmdstat_flush%a+:calls=(%d+)') do flushes = flushes + n end
    end
    if not mayHaveLost and knownName and knownName ~= name and isPredecessor(knownID, knownRun) then
      -- Tests flush the database between cases, and its only user knows that this lost no
      -- lock. A full cache may evict the marker again and again.
      local harmless = knownID == shortID and (state == 'idle' and knownUser == token or
        tostring(flushes) == knownFlushes and number(info('stats'), 'evicted_keys') > 0)
      -- The uptime includes loading, so it cannot show a holder that a restart is over.
      local restarted = knownRun ~= thisRun and (state == 'old holder' or 1000 * number(server, 'uptime_in_seconds') < life)
      mayHaveLost = not harmless and (not has(state, 'old') or restarted)
    end
  end
  if ttl < life then ttl = 2 * life end
  if mayHaveLost and pause == '0' then pause, ttl = ARGV[3], ttl + grace end
  -- If the server's clock jumps back, the TTL grows. That must not start or prolong a pause.
  ttl = math.min(ttl, 2 * life + (tonumber(pause) or 0))
  if pause ~= '0' and ttl <= 2 * life then pause = 'over' end
  local value = table.concat({name, shortID, run, flushes, user == token and user or '*', pause}, ' ')
  -- If an ACL forbids a TTL, fail before creating the key.
  if storedTTL == -2 then redis.call('PEXPIRE', marker, life) end
  if value ~= stored then redis.call('HSET', marker, 'epoch', value) end
  if ttl ~= storedTTL then redis.call('PEXPIRE', marker, string.format('%.0f', ttl)) end
  return value, math.max(ttl - 2 * life, 0)
end

-- Returns the last three values of the reply. Locks are in danger if the memory is nearly
-- full, and the policy has little else to evict or prefers them.
local function readMemory()
  local memory = info('memory')
  local policy, limit = string.match(memory, '\nmaxmemory_policy:(%S+)'), number(memory, 'maxmemory')
  if not policy or policy == 'noeviction' or limit == 0 then return '', 0, 0 end
  local evicted = number(info('stats'), 'evicted_keys')
  local used = number(memory, 'used_memory') - number(memory, 'mem_not_counted_for_evict')
  if used < 0.95 * limit or not has(policy, 'volatile') then return policy, evicted, 0 end
  local keys, expiring, totalTTL = 0, 0, 0
  for all, withTTL, averageTTL in string.gmatch(info('keyspace'), 'keys=(%d+),expires=(%d+),avg_ttl=(%d+)') do
    keys, expiring, totalTTL = keys + all, expiring + withTTL, totalTTL + withTTL * averageTTL
  end
  -- Redis does not tell how large the keys are. A few hundred with a TTL may be a cache of
  -- large entries, unless they are a small share. One without may be a huge queue. Measuring
  -- sizes would not make a small cache safe: a lock survives about one write for each entry.
  if expiring < 1000 and 10 * expiring < keys or expiring < 100 and expiring < keys then return policy, evicted, -1 end
  return policy, evicted, policy == 'volatile-ttl' and math.floor(totalTTL / math.max(expiring, 1)) or 0
end

local age, epoch, graceLeft, policy, evicted, endangered = 0, '', 0, '', 0, 0
if delay > 0 then
  age = recoveryAge()
elseif grace > 0 and id then
  epoch, graceLeft = updateEpoch()
end
if id and ARGV[4] == '1' then policy, evicted, endangered = readMemory() end
return {1, id or '', promoted and 1 or 0, micros, age, epoch, graceLeft, policy, evicted, endangered}
