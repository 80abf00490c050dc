-- Grants permits to as many of a client's callers as fit, in order, as one log entry. If
-- callers remain, it claims a turn for them and forecasts when permits return. It first
-- applies the constructor's quota.
-- KEYS     as in prune.lua
-- ARGV[1]  as in twin.lua
-- ARGV[2]  ID of the grant, 16 bytes
-- ARGV[3]  running totals of the callers' permits, as in "1 2 7", one of which is granted;
--          empty: only give up the claim
-- ARGV[4]  the last of these totals, or 0
-- ARGV[5]  claimant, 16 bytes without spaces or semicolons
-- ARGV[6]  permits that all callers of the client want; 0: make no claim
-- ARGV[7]  1: collect permits for the first caller
-- ARGV[8] to ARGV[10]  the constructor's rate, interval and keep-alive (ms; 0: none)
-- ARGV[11] 1: WithRateUpdate was given
-- Reply    {permits granted, rate, interval, 1 if a limiter without a keep-alive has got one},
--          and unless all callers fit: permits claimed ahead, permits withheld, the time
--          for which they are, and steps. A step is a count, a time before which fewer permits
--          are free, and how many are free from then on at least. Times are microseconds from now.
-- Idempotent: a duplicate finds the entry and subtracts nothing. See doc.go for the rest.
-- A refusal writes nothing unless grants have expired, a claim or the quota changes, or step 7 applies.
local maxClaims, yieldMs, shares, maxSteps, maxEntries = 128, 120, 5, 64, 1000
local maxSleep, grace = 5000, 1000 -- a claim outlasts its client's sleep by grace; see serve.go
local id, totals, total, me, demand = ARGV[2], ARGV[3], tonumber(ARGV[4]), ARGV[5], tonumber(ARGV[6])
local first = tonumber(string.match(totals, '%d+') or 0) -- the first caller's request

local stored = run('ratelimiter.open', KEYS, K, ARGV, A)
if total == 0 and not stored[1] then return {0, 0, 0, 0} end
local configured = total == 0 and {stored} or
  run('ratelimiter.configure', KEYS, K, {stored, ARGV[8], ARGV[9], ARGV[10], ARGV[11] == '1'}, 0)
local state = run('ratelimiter.prune', KEYS, K, {configured[1], true}, 0)
if state.err then return state end
local rate, interval, free, perClient, keepAlive, now = state.rate, state.interval, state.free, state.perClient, state.keepAlive, state.now
local startsToExpire = stored[1] and keepAlive > 0 and (tonumber(stored[4] or 0) or 0) <= 0 and 1 or 0
local counter, log = perClient and KEYS[3] or KEYS[2], perClient and KEYS[5] or KEYS[4]
local ms, score = math.floor(now / 1000), string.format('%.3f', now / 1000)

local function member(owner, weight)
  return '\16' .. owner .. string.char(weight % 256,
    math.floor(weight / 256) % 256, math.floor(weight / 65536) % 256, math.floor(weight / 16777216))
end
local written = state.wrote or configured[2] -- a key may be new, and lack a TTL
local function credit(permits)
  free, written = free + permits, true
  redis.call('SET', counter, free, 'KEEPTTL')
end

-- 1. Read the claims. Collected permits return to the counter if their claim has expired,
-- and this client's own do so until step 6. A claim or yield that ends impossibly late dates
-- from before the clock was set back, and counts as expired.
local turns = not perClient and redis.call('GET', KEYS[7])
local others, sizes = {}, {} -- the text and the permits of the other claims
local ahead, behind = 0, 0 -- their sums on either side of this client
local dormant = 0 -- the part of ahead whose clients sleep until a grant made now has returned
local lastExpiry = ms + interval + grace
local place, claimed, wasCollecting = nil, 0, false -- this client's claim
local nextRequest -- of the claim behind it
for claim, owner, permits, collected, expiry, request in string.gmatch(turns or '', '(;([^ ;]+) (%d+) (%d+) (%d+) ([1-9]%d*))') do
  permits, collected, expiry = math.min(tonumber(permits), rate), tonumber(collected), tonumber(expiry)
  if owner == me or expiry <= ms or expiry > ms + maxSleep + grace then
    if collected > 0 and redis.call('ZREM', log, member(owner, collected)) == 1 then
      credit(redis.call('ZCARD', log) == 0 and rate - free or collected) -- repair as prune.lua does
    end
    if owner == me then place, claimed, wasCollecting = #others + 1, permits, collected > 0 end
  else
    permits = math.max(permits - collected, 0)
    others[#others + 1], sizes[#sizes + 1] = claim, permits
    if expiry > lastExpiry then lastExpiry = expiry end
    if place then
      behind, nextRequest = behind + permits, nextRequest or tonumber(request)
    else
      ahead = ahead + permits
      if expiry - grace - interval > ms + interval then dormant = dormant + permits end
    end
  end
end

-- 2. Yield a share of the rate to Java, starting when a waiter finds permits. Yields are so
-- far apart that they waste at most 120 ms in 5 s, and give away one turn in five.
local share, cycle = math.ceil(rate / shares), math.max(1000, interval)
local period = math.ceil(shares * math.max(1000 * share, cycle * first) / rate)
local nextYield, yieldEnd = string.match(turns or '', '^(%d+) (%d+)')
yieldEnd = tonumber(yieldEnd or 0)
if yieldEnd > ms + yieldMs then yieldEnd = 0 end
nextYield = nextYield and math.min(tonumber(nextYield), ms + shares * cycle) -- the interval may have changed
if place and nextYield and ms >= nextYield and first > 0 and free - ahead >= first and not wasCollecting then
  nextYield, yieldEnd = ms + period, ms + yieldMs
end
local withheld = (ms < yieldEnd and not wasCollecting and share or 0) + state.forgotten
local withheldUntil = state.forgotten > 0 and state.forgottenUntil or yieldEnd

-- 3. Grant. The client may take its own claim, or whatever no other client has claimed. Its
-- claim grows by a remainder that is too small for the next client, and would lie idle.
local rest = free - ahead - claimed
if 0 < rest and rest < behind then claimed = claimed + rest % nextRequest end
local usable = free - withheld - ahead + dormant
usable = math.min(usable, math.max(claimed, first, usable - behind))
local granted, wanted = total, 1 -- wanted is the request of the first remaining caller
if total > math.max(usable, 0) then
  local members, weights = {}, {}
  for text in string.gmatch(totals, '%d+') do
    weights[#weights + 1] = tonumber(text)
    members[#weights] = member(id, weights[#weights])
    if weights[#weights] > rate then break end
  end
  local earlier, fits = redis.call('ZMSCORE', log, unpack(members)), 0
  for i, weight in ipairs(weights) do
    if earlier[i] or weight <= usable then fits = i end
    if earlier[i] then break end
  end
  granted = weights[fits] or 0
  wanted = (weights[fits + 1] or granted + 1) - granted
end
-- For a duplicate, ZADD moves the entry to now. That is when its callers get the permits.
if granted > 0 and redis.call('ZADD', log, score, member(id, granted)) == 1 then credit(-granted) end

-- 4. Write the claim. The client keeps its place until the claim is used up, and then queues
-- again for an equal share of the rate, leaving one share for a newcomer.
local waits, unused, collect = demand > granted and wanted <= rate and not perClient, claimed - granted, 0
if not waits or unused <= 0 or granted > 0 and unused < wanted then
  place, unused, ahead = #others + 1, math.ceil(rate / (#others + 2)), ahead + behind
end
if waits then
  if place > maxClaims then
    -- Displace an arbitrary claim in the rear half. Free places would go to the nearest clients.
    place = maxClaims - (ms + string.byte(me)) % (maxClaims / 2)
    table.remove(others, place)
    for i = place, #sizes do ahead = ahead - sizes[i] end
  end
  if ARGV[7] == '1' and place == 1 and granted == 0 and free - withheld < wanted then collect = math.max(free - withheld, 0) end
  local requests = math.max(math.floor(math.min(unused, demand - granted) / wanted), 1)
  local expiry = ms + math.min((math.floor(ahead / rate) + 1) * interval, maxSleep) + grace
  lastExpiry = math.max(lastExpiry, expiry)
  table.insert(others, place, string.format(';%s %d %d %d %d', me, requests * wanted, collect, expiry, wanted))
  nextYield = nextYield or ms + math.max(period, math.ceil(1.5 * interval)) -- spare the first turn
end
if nextYield then
  local text = string.format('%d %d', nextYield, yieldEnd) .. table.concat(others)
  if waits then
    redis.call('SET', KEYS[7], text, 'PX', lastExpiry - ms)
  elseif text ~= turns then
    redis.call('SET', KEYS[7], text, 'KEEPTTL')
  end
end

-- 5. Forecast. Each entry frees at least one permit, which limits the entries to read.
local reply = {granted, rate, interval, startsToExpire}
if granted < total then
  reply[5], reply[6], reply[7] = ahead, withheld, math.max(math.ceil(withheldUntil * 1000) - now, 0)
  local count, needed = free, ahead + wanted -- count is what is free after the first rank entries
  local function step(fewerThan, grantedAt)
    reply[#reply + 1] = fewerThan
    reply[#reply + 1] = math.max(math.floor(grantedAt * 1000 + 0.5) - now + interval * 1000, 0)
    reply[#reply + 1] = count
  end
  local function expire(entry)
    local a, b, c, d = string.byte(entry, -4, -1)
    count = count + a + b * 256 + c * 65536 + d * 16777216
  end
  local function scoreOf(rank) return tonumber(redis.call('ZRANGE', log, rank - 1, rank - 1, 'WITHSCORES')[2]) end
  -- A client that waits also needs steps for the callers that arrive meanwhile.
  local horizon = demand > 0 and rate or math.min(ahead + withheld + total - granted, rate)
  local steps = demand > 0 and maxSteps or math.max(math.min(horizon - free, maxSteps), 1)
  local oldest, before = redis.call('ZRANGE', log, 0, steps - 1, 'WITHSCORES'), count
  for i = 1, #oldest, 2 do
    before = count
    expire(oldest[i])
    step(before + 1, tonumber(oldest[i + 1]))
  end
  local rank, size = #oldest / 2, count < horizon and redis.call('ZCARD', log) or 0
  needed = (needed - 1) % rate + 1 -- the rest takes whole intervals
  -- Find the entry that the first caller waits for, unless pruning is still under way.
  if count < needed and rank < size and not state.more then
    for _, entry in ipairs(redis.call('ZRANGE', log, rank, math.min(rank + needed - count, maxEntries) - 1)) do
      before, rank = count, rank + 1
      expire(entry)
      if count >= needed then break end
    end
    step(before + 1, scoreOf(rank))
  end
  -- Sample the rest. These steps are exact if the entries have one permit each.
  while count < horizon and rank < size do
    local skipped = math.min(count < needed and needed - count or rank, size - rank)
    rank, count = rank + skipped, count + skipped
    if rank == size then count = rate end
    step(math.max(rate - (size - rank), count), scoreOf(rank))
  end
end

-- 6. Java ignores claims, so collected permits are an entry in the log.
if collect > 0 and redis.call('ZADD', log, score, member(me, collect)) == 1 then credit(-collect) end

-- 7. Restart the idle time. A refusal does that only once a tenth of it has passed, which
-- cannot shorten the life of a grant.
if keepAlive <= 0 and ARGV[10] ~= '0' then
  keepAlive, reply[4], written = math.max(tonumber(ARGV[10]), interval), 1, true
  redis.call('HSET', KEYS[1], 'keepAliveTime', keepAlive)
end
local ttl = math.max(keepAlive, interval + 1, state.shortened and redis.call('PTTL', KEYS[9]) or 0)
if not (written or granted > 0 or keepAlive > 0 and redis.call('PTTL', KEYS[1]) < 0.9 * ttl) then return reply end
if keepAlive > 0 then redis.call('PEXPIRE', KEYS[1], ttl) else ttl = redis.call('PTTL', KEYS[1]) end
if perClient and ttl <= 0 then ttl = interval + 1 end -- no other client ever removes these keys
if ttl > 0 then
  redis.call('PEXPIRE', log, ttl)
  redis.call('PEXPIRE', counter, ttl)
  redis.call('PEXPIRE', KEYS[8], ttl)
  if perClient then redis.call('PEXPIRE', KEYS[6], ttl) end
end
return reply
