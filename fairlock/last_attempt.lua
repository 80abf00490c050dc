-- Acquires the lock for a waiter that is running out of time. If that fails and other
-- owners are waiting, removes the waiter from the queue, so that it cannot delay them.
-- KEYS     as in acquire.lua
-- ARGV     as in acquire.lua
-- Reply    that of acquire.lua, with code -1 if the owner has left the queue
-- Idempotent: a duplicate finds the owner's hold, or joins the queue and leaves it again.
-- The release never frees the lock, because it runs only if the owner does not hold it.
local reply = run('fairlock.acquire', KEYS, K, ARGV, A)
if reply[1] ~= 0 or reply[5] <= 1 then return reply end
-- After an error here, the waiter stays and leaves the queue when its wait ends.
if pcall(run, 'fairlock.release', KEYS, K, ARGV, A) then reply[1] = -1 end
return reply
