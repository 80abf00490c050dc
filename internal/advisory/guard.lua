-- Runs an acquire, unless the lock has an advisory queue.
-- KEYS     those of the inner script; the queue's key is derived as in queue.lua
-- ARGV[1]  name of the inner script, whose arguments follow
-- Reply    the inner reply
--          {0, 0, 3}  there is a queue, or it cannot be read; try again with queue.lua
-- Idempotent if the inner script is.
local innerArg = 1
local lock = KEYS[1]
local order = lock .. (string.find(lock, '{', 1, true) and '' or ':{' .. lock .. '}') .. ':holdfast_queue'
if redis.pcall('EXISTS', order) ~= 0 then return {0, 0, 3} end
return run(ARGV[innerArg], KEYS, K, ARGV, A + innerArg)
