-- Runs an acquire or a release of any lock type and maintains the lock's advisory queue
-- around it, or removes a waiter from that queue. doc.go explains the protocol.
-- KEYS     those of the inner script; the queue's keys are derived from KEYS[1]
-- ARGV[1]  "acquire", "release" or "leave"
-- ARGV[2]  PUBLISH, SPUBLISH or BOTH
-- ARGV[3]  1: KEYS[1] is a semaphore; 0: it is a lock
-- ARGV[4]  the waiter's entry, "demand/number/channel"; empty for a release
-- ARGV[5]  how long the waiter has waited, microseconds
-- ARGV[6]  name of the inner script; empty for "leave"
-- ARGV[7]  number of the inner script's arguments, which follow
-- Reply    release: the inner reply
--          leave:   {1, 0}
--          acquire: the inner reply, or {0, ms, flag} if it is another waiter's turn,
--                   followed by three values:
--                   position  1 for the head, 0 if not queued, -1 if the queue failed
--                   length    number of entries, or the error if the queue failed
--                   retry     ms after which a queued waiter must try again
-- Idempotent if the inner script is: a duplicate at most renews or recreates the entry.
local action, publish, counted, entry = ARGV[1], ARGV[2], ARGV[3] == '1', ARGV[4]
local lock = KEYS[1]
local order = lock .. (string.find(lock, '{', 1, true) and '' or ':{' .. lock .. '}') .. ':holdfast_queue'
local expiries = order .. '_timeout'

local exclusive = 4294967296 -- the demand of a writer or a plain lock's waiter
local maxOffers = 16 -- waiters that may be notified at the same time
local maxPurge = 500 -- expired entries that one call removes
local pollInterval, headLease, offerLease = 600, 6000, 400 -- ms
-- A waiter with less than offerLease left is sent no offer, so by then its poll must be
-- due. Clients add up to 10 ms of jitter to pollInterval.
local entryLease = pollInterval + 20 + offerLease
local lateBelow = 350 -- ms left of the lease of a waiter that should have tried by now
local firstReservation = 5000 -- ms

local now, nowMicros
local removed = false -- this call removed an entry, so the head may be new

local function inner() return run(ARGV[6], KEYS, K, ARGV, A + 7) end
local function text(number) return string.format('%.0f', number) end
local function demand(waiter) return tonumber(string.match(waiter, '^%d+')) or exclusive end

-- The command has two keys so that it fails while their slot migrates, unless this node
-- has both. Otherwise a key could be created on both nodes, which aborts the migration.
local function exists() return redis.call('EXISTS', order, expiries) > 0 end

-- Returns how much demand the lock can satisfy now.
local function capacity()
  if counted then return tonumber(redis.call('GET', lock) or 0) or 0 end
  if redis.call('EXISTS', lock) == 0 then return exclusive end
  return redis.call('HGET', lock, 'mode') == 'read' and exclusive - 1 or 0
end

local function remove(...)
  if redis.call('ZREM', order, ...) > 0 then removed = true end
  redis.call('ZREM', expiries, ...)
end

-- Reads the clock and removes expired entries.
local function open()
  local time = redis.call('TIME')
  nowMicros = time[1] * 1000000 + time[2]
  now = math.floor(nowMicros / 1000)
  local expired = redis.call('ZRANGEBYSCORE', expiries, '-inf', text(now), 'LIMIT', '0', maxPurge)
  if #expired > 0 then remove(unpack(expired)) end
end

local function renew(lease)
  redis.call('ZADD', expiries, text(now + lease), entry)
  redis.call('PEXPIRE', expiries, headLease)
  redis.call('PEXPIRE', order, headLease)
end

-- Adds the entry at the time when its call began to wait. An existing entry keeps its
-- place, unless the server's clock has since jumped back.
local function join()
  local arrival = nowMicros - ARGV[5]
  local stored = redis.call('ZSCORE', order, entry)
  if stored and tonumber(stored) < arrival + 1000000 then return end
  redis.call('ZADD', order, text(arrival), entry)
  renew(entryLease)
end

local function notify(waiter, message)
  local channel = string.match(waiter, '^%d+/%d+/(.*)$') or ''
  if publish == 'BOTH' then redis.pcall('SPUBLISH', channel, message) end
  redis.call(publish == 'BOTH' and 'PUBLISH' or publish, channel, message)
end

-- Shortens another waiter's lease, because it delays others if it is dead. Returns false
-- if the lease was already as short.
local function shorten(waiter, lease)
  if waiter == entry or redis.call('ZADD', expiries, 'LT', 'CH', text(now + lease), waiter) == 0 then return false end
  redis.call('PEXPIRE', expiries, headLease)
  return true
end

-- Offers a turn to the first waiters, as many as the lock has room for, and once to each.
-- If a new head must keep waiting, it is sent the "next" message.
local function advance()
  local front = redis.call('ZRANGE', order, 0, maxOffers - 1)
  local free = front[1] and capacity() or 0
  local hasRoom = free > 0
  for i, waiter in ipairs(front) do
    if demand(waiter) > free then
      if i == 1 and removed and waiter ~= entry then notify(waiter, 'next') end
      break
    end
    free = free - demand(waiter)
    if shorten(waiter, offerLease) then notify(waiter, 'turn') end
  end
  if not hasRoom then return end
  -- A head, or one that an older waiter has displaced, now delays others if it is dead.
  -- It must be notified, because with the shorter lease it gets no later offer.
  local idle = redis.call('ZRANGEBYSCORE', expiries, text(now + entryLease + 100), '+inf', 'LIMIT', '0', maxPurge)
  for _, waiter in ipairs(idle) do
    if shorten(waiter, offerLease) then notify(waiter, 'turn') end
  end
end

if action ~= 'acquire' then
  local reply = action == 'leave' and {1, 0} or inner()
  -- After an error here, the waiters find the lock free when they poll.
  pcall(function()
    if not exists() then return end
    open()
    if action == 'leave' then remove(entry) end
    advance()
  end)
  return reply
end

-- Returns how many more ms the head may reserve a partly free lock. Each reservation is
-- followed by a pause of a quarter of its length, and the next one is twice as long.
local function reservationLeft(head)
  local waited = (nowMicros - redis.call('ZSCORE', order, head)) / 1000
  local length = firstReservation
  for _ = 1, 32 do
    if waited < 1.25 * length then break end
    waited, length = waited - 1.25 * length, 2 * length
  end
  return math.ceil(length - waited)
end

local retry, joined, writerQueued = pollInterval, false, false

-- Reports whether the caller could acquire the lock, but only at the expense of a waiter
-- ahead of it.
local function mustYield()
  if not exists() then return false end
  open()
  join()
  joined = true
  local free = capacity()
  if demand(entry) > free then return false end
  local front, left, fits = redis.call('ZRANGE', order, 0, maxOffers - 1), free, false
  for _, waiter in ipairs(front) do
    left = left - demand(waiter)
    fits = fits or waiter == entry and left >= 0
    writerQueued = writerQueued or demand(waiter) == exclusive
  end
  -- If there is room beyond all offers, queueing would only keep the queue from draining.
  fits = fits or #front == maxOffers and left >= demand(entry)
  if fits or demand(front[1]) <= free then return not fits end
  local reserved = reservationLeft(front[1])
  if reserved > 0 then retry = math.min(retry, reserved) end
  return reserved > 0
end

-- Updates the queue after the attempt. Returns the caller's position and the length.
local function record(stays)
  if not joined then -- there was no queue
    if not stays then return 0, 0 end
    open()
    join()
  end
  local position = 0
  if stays then
    position = redis.call('ZRANK', order, entry) + 1
    -- A head that reserves nothing delays nobody, so it need not show that it is alive.
    local idle = position == 1 and capacity() <= 0
    renew(idle and headLease or entryLease)
    if idle then retry = headLease end
  else
    remove(entry)
  end
  advance()
  if position > 1 then
    -- A waiter that is late is probably dead, and no other call may come to remove it.
    local left = redis.call('ZRANGE', expiries, 0, 0, 'WITHSCORES')[2] - now
    if left < lateBelow then retry = math.min(retry, left <= 0 and 0 or math.max(left, 100)) end
  end
  return position, redis.call('ZCARD', order)
end

-- Only the inner script grants the lock. If the queue fails, that script decides alone.
local ok, yields = pcall(mustYield)
local failure = not ok and yields
local reply
if ok and yields then
  local isReader = not counted and demand(entry) == 1
  reply = {0, retry, isReader and 1 or 0}
else
  reply = inner()
  if writerQueued and reply[1] == 0 and reply[3] == 1 then
    -- A reader yielded to a writer's mark, although the queue has admitted it. Its last
    -- argument is how long it yields.
    ARGV[7 + ARGV[7]] = '0'
    reply = inner()
  end
end
local position, length
if ok then
  -- A caller that the inner script flags could not use a turn: it is a reader that yields
  -- to a writer outside the queue, or it wants more permits than the semaphore has.
  ok, position, length = pcall(record, yields or reply[1] == 0 and (reply[3] or 0) == 0)
  failure = not ok and position
  if failure and yields then reply = inner() end
end
if reply.err then return reply end
if failure then position, length = -1, type(failure) == 'table' and failure.err or tostring(failure) end
local n = #reply
reply[n + 1], reply[n + 2], reply[n + 3] = position, length, retry
return reply
