-- Rolls back member.lua within the same call, and passes the turn to the next waiter.
-- KEYS, ARGV  as in member.lua
-- Reply       that of the inner rollback
-- It runs only directly after its acquire, so it is never retried on its own.
ARGV[1 + 1], ARGV[1 + 6], ARGV[1 + 10] = 'release', '', ARGV[1]
return run('advisory.queue', KEYS, K, ARGV, A + 1)
