-- Rolls back keep.lua within the same call, by running it around the inner rollback.
-- KEYS, ARGV  as in keep.lua
-- Reply       that of the inner rollback
-- It runs only directly after its acquire, so it is never retried on its own.
local rollbackArg, requiredArg, innerArg = 5, 6, 7
ARGV[requiredArg], ARGV[innerArg] = '0', ARGV[rollbackArg]
return run('value.keep', KEYS, K, ARGV, A)
