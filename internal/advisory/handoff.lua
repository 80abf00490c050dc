-- Releases a plain lock or a write lock, and grants it to the first waiter if it can.
-- Otherwise it offers a turn, as queue.lua does. handoff.go has the safety argument.
-- KEYS     those of the release, which the acquire must share
-- ARGV[1]  the position of this grant in the run of consecutive grants
-- ARGV[2]  "write" for a write lock; empty for a plain lock
-- ARGV[3]  name of the lock type's acquire script
-- ARGV[4]  lease of a grant, ms
-- ARGV[5]  the longest wait of a call that may get a grant, microseconds
-- ARGV[6]  and the following: those of queue.lua for the release
-- Reply    that of the release; {1, 0, 1} after a grant
-- Idempotent: a duplicate releases nothing, and so grants nothing.
local reply = run(ARGV[5 + 10], KEYS, K, ARGV, A + 5 + 10)

local function publish(channel, message)
  local command = ARGV[5 + 2]
  local receivers = command == 'BOTH' and tonumber(redis.pcall('SPUBLISH', channel, message)) or 0
  return receivers + redis.call(command == 'BOTH' and 'PUBLISH' or command, channel, message)
end

local function grant()
  local lock, writes = KEYS[1], ARGV[2] ~= ''
  local order = lock .. (string.find(lock, '{', 1, true) and '' or ':{' .. lock .. '}') .. ':holdfast_queue'
  local head = redis.call('ZRANGE', order, '0', '0', 'WITHSCORES')
  local digits, channel = string.match(head[1] or '', '^%d+/0(%d+)/(.*)$')
  -- The waiter's client ID has at most 64 bytes, and ends its channel's name.
  local client = digits and string.match(channel, writes and ':([^:]+):turn%-write$' or ':([^:]+):turn$', -80)
  if not client or redis.call('EXISTS', order .. '_pause') == 1 then return false end
  local time = redis.call('TIME')
  if time[1] * 1000000 + time[2] - head[2] > tonumber(ARGV[5]) then return false end
  -- A killed waiter must not get the lock. That has to be found out first, because a
  -- grant cannot be undone once it is published: a receiver may not have been counted.
  if publish(channel, 'next') == 0 then return false end

  local owner = client .. ':' .. string.sub(digits, 19) .. (writes and ':write' or '')
  if run(ARGV[3], KEYS, K, {ARGV[4], owner, '0', '0'}, 0)[1] ~= 1 then return false end
  -- After an error from here on, the waiter's next attempt finds that it has the lock.
  redis.call('ZREM', order, head[1])
  redis.call('ZREM', order .. '_timeout', head[1])
  publish(channel, 'grant ' .. string.sub(digits, 1, 18) .. ' ' .. owner .. ' ' .. ARGV[1])
  return true
end

-- Subscribers of the shared channel may be waiting outside the queue. They can acquire
-- the lock only if it is left free.
if reply[1] == 1 and not reply[3] and select(2, pcall(grant)) == true then return {1, 0, 1} end
ARGV[5 + 10] = '' -- the release has run
run('advisory.queue', KEYS, K, ARGV, A + 5)
return reply
