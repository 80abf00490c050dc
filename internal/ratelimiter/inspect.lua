-- Returns the limiter's state. It writes only if too many entries have expired for one call.
-- KEYS     as in prune.lua
-- ARGV[1]  as in twin.lua
-- Reply    {rate, interval, free permits, 1 if more entries may have expired}; the rate is 0
--          if there is no limiter
-- Safe to repeat.
local settings = run('ratelimiter.open', KEYS, K, ARGV, A)
if not settings[1] then return {0, 0, 0, 0} end
local state = run('ratelimiter.prune', KEYS, K, {settings, false}, 0)
if state.err then return state end
return {state.rate, state.interval, state.free - state.forgotten, state.more and 1 or 0}
