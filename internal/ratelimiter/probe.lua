-- Runs the commands that the other scripts need only in rare states, so that Client.Check
-- tests their permissions. It changes nothing.
-- KEYS     as in prune.lua
-- Reply    {1, 0}
redis.call('PTTL', KEYS[1])
redis.call('ZCARD', KEYS[4])
return {1, redis.call('ZREM', KEYS[4], '')}
