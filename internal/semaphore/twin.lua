-- Runs another script of either semaphore type, unless the twin, whose name differs by enclosing
-- braces, has holders; see package counter. It first returns the twin's expired permits to it.
-- KEYS[1]  number of free permits: string
-- KEYS[2]  holders: sorted set, scored by expiry; the inner script's other keys follow
-- ARGV[1]  as in counter/claim.lua
-- ARGV[2]  name of the inner script, whose arguments follow
-- Reply    the inner reply
-- Idempotent if the inner script is.
local innerArg = 2
local other = run('counter.claim', {KEYS[1], KEYS[2]}, 0, {ARGV[1]}, 0)
-- Without proof, the twin may be an application's integer, which must not change.
if other and other.proven then
  local time = redis.call('TIME')
  local weighted = string.sub(KEYS[2], -1) == '}' -- the key of a PermitSemaphore ends in ":timeout"
  repeat
    local expired = redis.call('ZRANGEBYSCORE', KEYS[2], '0', time[1] * 1000 + math.floor(time[2] / 1000), 'LIMIT', '0', '100')
    local permits = 0
    for _, entry in ipairs(expired) do permits = permits + (weighted and tonumber(string.match(entry, '/(%d+)$')) or 1) end
    if permits > 0 then
      redis.call('ZREM', KEYS[2], '') -- no-op write: fails before counting the permits as free
      if other.twin then redis.call('INCRBY', other.twin, permits) end
      redis.call('ZREM', KEYS[2], unpack(expired))
    end
  until #expired < 100
  other = run('counter.claim', {KEYS[1], KEYS[2]}, 0, {ARGV[1]}, 0)
end
if other then
  return redis.error_reply('WRONGTYPE the semaphore ' .. ARGV[1] .. ' has holders, and names that differ only by braces share them')
end
return run(ARGV[innerArg], KEYS, K, ARGV, A + innerArg)
