-- Runs an acquire through the queue as part of an atomic acquire of several locks.
-- KEYS     those of queue.lua
-- ARGV[1]  name of the rollback of the inner script, for undo.lua
--          The arguments of queue.lua follow.
-- Reply    that of queue.lua
-- It is sent only once, like every atomic acquire.
local rollbackArg = 1
return run('advisory.queue', KEYS, K, ARGV, A + rollbackArg)
