-- Runs set.lua, count_down.lua or delete.lua so that it leaves the work names of the twin alone,
-- whose name differs by enclosing braces; see package counter.
-- KEYS     as in count_down.lua
-- ARGV[1]  as in counter/claim.lua
-- ARGV[2]  name of the inner script, whose arguments follow
-- Reply    the inner reply
-- Idempotent if the inner script is.
local innerArg, workArg = 2, 5 -- workArg is the work name or the count, or else empty
local other = run('counter.claim', {KEYS[1], KEYS[4]}, 0, {ARGV[1]}, 0)
if other and not other.twin then -- Java has opened the twin, and left its work names
  redis.call('DEL', KEYS[4])
  other = run('counter.claim', {KEYS[1], KEYS[4]}, 0, {ARGV[1]}, 0)
end
if not other then return run(ARGV[innerArg], KEYS, K, ARGV, A + innerArg) end
if ARGV[workArg] ~= '' then
  return redis.error_reply('WRONGTYPE the latch ' .. ARGV[1] .. ' has work names, and names that differ only by braces share them')
end
return run(ARGV[innerArg], {KEYS[1], KEYS[2], KEYS[3], KEYS[4] .. ':holdfast_unused'}, 0, ARGV, A + innerArg)
