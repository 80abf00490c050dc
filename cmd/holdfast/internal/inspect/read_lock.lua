-- Reads the state of a lock. It writes nothing.
--
-- KEYS[1]  the lock: hash of owner -> hold count
-- KEYS[2]  the fair queue: list of owners, next one first; KEYS[1] if the name cannot
--          have auxiliary keys
-- KEYS[3]  the queue's deadlines: sorted set of owner -> Unix time in ms
-- ARGV[1]  the size limit of the holder's value in bytes, or 0 to skip the value
--
-- Returns {type of KEYS[1], TTL in ms, {owner, count, ...}, {waiter, ...},
-- {waiter, deadline, ...}, now in ms, number of omitted owners, length of the advisory
-- queue, the holder's value or ''}. The deadlines and now are read only if the fair queue
-- is not empty.
--
-- At most 1000 readers of a read/write lock are returned. Any other hash with that many
-- fields, or with a value too long to be a count, is not a lock and has no owners.
local kind = redis.call('TYPE', KEYS[1]).ok
local owners, queue, deadlines, omitted = {}, {}, {}, 0
local size = kind == 'hash' and redis.call('HLEN', KEYS[1]) or 0
if size > 1001 then -- the mode field and more than 1000 readers
  if redis.call('HGET', KEYS[1], 'mode') == 'read' then
    owners, omitted = {'mode', 'read'}, size - 1
    local fields = redis.call('HSCAN', KEYS[1], '0', 'COUNT', 2000)[2] -- some servers count values toward COUNT
    for i = 1, #fields, 2 do
      if #owners < 2002 and fields[i] ~= 'mode' then
        owners[#owners + 1] = fields[i]
        owners[#owners + 1] = string.sub(fields[i + 1], 1, 20)
        omitted = omitted - 1
      end
    end
  end
elseif size > 0 then
  for _, owner in ipairs(redis.call('HKEYS', KEYS[1])) do
    if redis.call('HSTRLEN', KEYS[1], owner) > 20 then
      owners = {}
      break
    end
    owners[#owners + 1] = owner
    owners[#owners + 1] = redis.call('HGET', KEYS[1], owner)
  end
end
if KEYS[2] ~= KEYS[1] then queue = redis.call('LRANGE', KEYS[2], 0, -1) end
local now = 0
if #queue > 0 then
  deadlines = redis.call('ZRANGE', KEYS[3], 0, -1, 'WITHSCORES')
  local time = redis.call('TIME')
  now = time[1] * 1000 + math.floor(time[2] / 1000)
end
-- The key is derived as in advisory/queue.lua. If it cannot be read, the length is 0.
local tag = string.find(KEYS[1], '{', 1, true) and '' or ':{' .. KEYS[1] .. '}'
local queued = tonumber(redis.pcall('ZCARD', KEYS[1] .. tag .. ':holdfast_queue')) or 0
-- Only an exclusive holder has a value, which is stored under its owner with the prefix
-- "=". A value of another owner is stale. If the key cannot be read, there is no value.
local value, limit = '', tonumber(ARGV[1]) or 0
for i = 1, limit > 0 and #owners or 0, 2 do
  if #owners == 2 or string.sub(owners[i], -6) == ':write' then
    local key = KEYS[1] .. tag .. ':holdfast_value'
    local length = tonumber(redis.pcall('HSTRLEN', key, owners[i])) or 0
    if length > 1 and length <= limit + 1 then value = string.sub(redis.call('HGET', key, owners[i]), 2) end
    break
  end
end
return {kind, redis.call('PTTL', KEYS[1]), owners, queue, deadlines, now, omitted, queued, value}
