-- Rolls back member.lua within the same call, and passes the turn to the next waiter.
-- KEYS, ARGV  as in member.lua
-- Reply       that of the inner rollback
-- It runs only directly after its acquire, so it is never retried on its own.
local rollbackArg = 1
local actionArg, entryArg, innerArg = 1, 6, 10 -- of queue.lua, whose arguments follow
ARGV[rollbackArg + actionArg] = 'release'
ARGV[rollbackArg + entryArg] = ''
ARGV[rollbackArg + innerArg] = ARGV[rollbackArg]
return run('advisory.queue', KEYS, K, ARGV, A + rollbackArg)
