-- Runs the move of a lock to the placeholder of a delay, or the release of that placeholder,
-- unless the lock has another delay.
-- KEYS     those of the inner script
-- ARGV[1]  the placeholder
-- ARGV[2]  the delay's number
-- ARGV[3]  name of the inner script, whose arguments follow
-- Reply    the inner reply, or {-1, 0} if the lock has another delay
-- Idempotent if the inner script is.
local innerArg = 3
local stored = redis.call('HGET', KEYS[1], ARGV[1])
if stored and stored ~= ARGV[2] then
  redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
  return {-1, 0}
end
local reply = run(ARGV[innerArg], KEYS, K, ARGV, A + innerArg)
if not stored and reply[1] == 1 and reply[2] == -1 then redis.call('HSET', KEYS[1], ARGV[1], ARGV[2]) end
return reply
