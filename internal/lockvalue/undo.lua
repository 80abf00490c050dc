-- Rolls back keep.lua within the same call, by running it around the inner rollback.
-- KEYS, ARGV  as in keep.lua
-- Reply       that of the inner rollback
-- It runs only directly after its acquire, so it is never retried on its own.
ARGV[6], ARGV[7] = '0', ARGV[5]
return run('value.keep', KEYS, K, ARGV, A)
