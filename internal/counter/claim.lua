-- Claims the auxiliary set for a counter, unless it has entries of the twin; see counter.go.
-- A twin that cannot be read counts as missing.
-- KEYS[1]  the counter: string
-- KEYS[2]  the auxiliary set
-- ARGV[1]  the twin's key without the prefix that a hook may have added
-- Reply    false if the set may be used; otherwise {twin = the twin's key, or false if it has no
--          counter any more; proven = true if the twin has claimed the set}
-- Safe to repeat.
local ownLength = #ARGV[1] + (string.sub(ARGV[1], 1, 1) == '{' and -2 or 2)
local twin, userKey = string.sub(KEYS[1], 1, -ownLength - 1) .. ARGV[1], KEYS[2] .. ':holdfast_user'
-- An ACL for latches need not permit the twin. From Redis 7.0, this keeps it out of ACL LOG.
if redis.acl_check_cmd and select(2, pcall(redis.acl_check_cmd, 'EXISTS', twin, userKey)) == false then return false end
if (tonumber(redis.pcall('EXISTS', twin, userKey)) or 0) == 0 then return false end

local exists, user = run('counter.read', KEYS, K, {}, 0), redis.call('GET', userKey)
local isCounter, twinExists = pcall(run, 'counter.read', {twin}, 0, {}, 0)
twinExists = isCounter and twinExists
-- Without a claim, the entries date from when only one of the counters existed.
if (user and user ~= KEYS[1] or not user and twinExists and not exists) and redis.call('EXISTS', KEYS[2]) == 1 then
  return {twin = twinExists and twin, proven = user ~= false}
end
-- As a write, DEL also allows SET when Redis is out of memory.
if user or twinExists then redis.call('DEL', userKey) end
if twinExists then redis.call('SET', userKey, KEYS[1], 'PX', 2592000000) end
return false
