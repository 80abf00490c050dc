-- Stops direct handoff of a lock for a while, if the lock has an advisory queue.
-- KEYS[1]  lock; the other keys are derived from it as in queue.lua
-- ARGV[1]  length of the pause, ms
-- Reply    {1, 0}
-- Safe to repeat: a duplicate only prolongs the pause.
local lock = KEYS[1]
local order = lock .. (string.find(lock, '{', 1, true) and '' or ':{' .. lock .. '}') .. ':holdfast_queue'
local pause = order .. '_pause'
-- The command has two keys for the reason that queue.lua gives.
if redis.call('EXISTS', order, pause) > 0 then
  redis.call('PEXPIRE', pause, ARGV[1]) -- fails before the key exists if it is not permitted
  redis.call('ZADD', pause, '0', '')
  redis.call('PEXPIRE', pause, ARGV[1])
end
return {1, 0}
