-- Returns {policy, evicted, free, endangered}. Locks are in danger if the memory is nearly
-- full, and the policy has little else to evict. eviction.go decides what follows from that.
--   policy      maxmemory-policy, or empty if it evicts nothing
--   evicted     how many keys the server has evicted
--   free        bytes below maxmemory, which may be negative
--   endangered  1 if an eviction is likely to hit a lock, otherwise 0
local function readMemory()
  local memory = info('memory')
  local policy, limit = string.match(memory, '\nmaxmemory_policy:(%S+)'), number(memory, 'maxmemory')
  if not policy or policy == 'noeviction' or limit == 0 then return {'', 0, 0, 0} end
  local evicted = number(info('stats'), 'evicted_keys')
  local used = number(memory, 'used_memory') - number(memory, 'mem_not_counted_for_evict')
  if used < 0.95 * limit or not has(policy, 'volatile') then return {policy, evicted, limit - used, 0} end
  local keys, expiring = 0, 0
  for all, withTTL in string.gmatch(info('keyspace'), 'keys=(%d+),expires=(%d+)') do
    keys, expiring = keys + all, expiring + withTTL
  end
  -- Redis does not tell how large the keys are. A few hundred with a TTL may be a cache of
  -- large entries, unless they are a small share. One without may be a huge queue. Measuring
  -- sizes would not make a small cache safe: a lock survives about one write for each entry.
  local endangered = expiring < 1000 and 10 * expiring < keys or expiring < 100 and expiring < keys
  return {policy, evicted, limit - used, endangered and 1 or 0}
end
