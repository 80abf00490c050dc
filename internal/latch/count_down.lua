-- Decrements the count, once for each call or once for each work name. At 0, deletes the
-- latch and notifies the waiters.
-- KEYS[1]  count: string, at least 1; a missing key means 0
-- KEYS[2]  receipt: string, this call's result
-- KEYS[3]  generation: string, changes whenever the count is set or reaches 0
-- KEYS[4]  work names that have been counted: set
-- ARGV[1]  PUBLISH, SPUBLISH or BOTH
-- ARGV[2]  channel
-- ARGV[3]  work name, or empty
-- ARGV[4]  next generation, 13 digits
-- ARGV[5]  TTL of the generation, ms
-- ARGV[6]  idle time, ms, to which a TTL of the count is extended; 0: none
-- Reply    {1, count}  the remaining count
--          {2, error}  the count reached 0, but publishing failed
-- Idempotent: a duplicate within a minute returns the count in the receipt.
--
-- PEXPIRE finds the receipt. As a write, it also allows the writes below when Redis is
-- out of memory.
if redis.call('PEXPIRE', KEYS[2], 60000) == 1 then return {1, tonumber(redis.call('GET', KEYS[2]))} end
local stored = run('counter.read', KEYS, K, {}, 0)
if stored and #stored > 14 then -- Lua would round it
  return redis.error_reply('WRONGTYPE the key stores other data, or a count of more than 14 digits')
end
local count = math.max(tonumber(stored or 0) - 1, 0)
local ttl = ARGV[6] ~= '0' and redis.call('PTTL', KEYS[1]) or -1
-- Store the receipt first, so that a user without the SET permission fails before
-- anything is counted. Store it even at 0: a duplicate may arrive after the latch has
-- been set again.
redis.call('SET', KEYS[2], count, 'PX', 60000)
if not stored then
  redis.call('DEL', KEYS[4])
  return {1, 0}
end
if ttl >= 0 then
  ttl = math.max(ttl, tonumber(ARGV[6]))
  redis.call('PEXPIRE', KEYS[3], ttl)
  redis.call('PEXPIRE', KEYS[1], ttl)
  redis.call('PEXPIRE', KEYS[4], ttl)
end
if ARGV[3] ~= '' then
  local added = redis.pcall('SADD', KEYS[4], ARGV[3])
  if type(added) == 'table' then
    redis.call('DEL', KEYS[2])
    return added
  end
  -- Expire with the count, or after 30 days: Redisson does not delete this key at 0.
  redis.call('PEXPIRE', KEYS[4], ttl >= 0 and ttl or 2592000000)
  if added == 0 then
    redis.call('SET', KEYS[2], stored, 'PX', 60000)
    return {1, tonumber(stored)}
  end
end
if count > 0 then
  redis.call('SET', KEYS[1], count, 'KEEPTTL') -- DECR would need another ACL permission
  return {1, count}
end
redis.call('DEL', KEYS[1], KEYS[4])
redis.call('SET', KEYS[3], ARGV[4], 'PX', ARGV[5])
if ARGV[1] == 'BOTH' then redis.pcall('SPUBLISH', ARGV[2], '0') end
local published = redis.pcall(ARGV[1] == 'BOTH' and 'PUBLISH' or ARGV[1], ARGV[2], '0')
if type(published) == 'table' and published.err then return {2, published.err} end
return {1, 0}
