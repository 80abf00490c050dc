-- Runs set.lua, count_down.lua or delete.lua so that it leaves the work names of the twin alone,
-- whose name differs by enclosing braces; see package counter.
-- KEYS     as in count_down.lua
-- ARGV[1]  as in counter/claim.lua
-- ARGV[2]  name of the inner script, whose arguments follow
-- Reply    the inner reply
-- Idempotent if the inner script is.
local innerArg, workArg = 2, 5 -- workArg is the work name or the count, or else empty
-- Before Redis 7.0, a read of the twin that the ACL denies appears in ACL LOG. So skip it if this
-- latch has the latest generation (see generation.go), or if no work names are involved.
local alone = false
if not redis.acl_check_cmd and redis.call('EXISTS', KEYS[4] .. ':holdfast_user') == 0 then
  local generation, ownMark = redis.call('GET', KEYS[3]), string.sub(ARGV[1], 1, 1) == '{' and '00001' or '00002'
  local addsWork = ARGV[innerArg] == 'latch.count_down' and ARGV[workArg] ~= ''
  alone = generation and string.sub(generation, -5) == ownMark or not generation and not addsWork and redis.call('EXISTS', KEYS[4]) == 0
end
local other = not alone and run('counter.claim', {KEYS[1], KEYS[4]}, 0, {ARGV[1]}, 0)
if other and not other.twin then -- Java has opened the twin, and left its work names
  redis.call('DEL', KEYS[4])
  other = run('counter.claim', {KEYS[1], KEYS[4]}, 0, {ARGV[1]}, 0)
end
if not other then return run(ARGV[innerArg], KEYS, K, ARGV, A + innerArg) end
if ARGV[workArg] ~= '' then
  return redis.error_reply('WRONGTYPE the latch ' .. ARGV[1] .. ' has work names, and names that differ only by braces share them')
end
return run(ARGV[innerArg], {KEYS[1], KEYS[2], KEYS[3], KEYS[4] .. ':holdfast_unused'}, 0, ARGV, A + innerArg)
