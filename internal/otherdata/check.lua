-- Fails if the key stores anything but a lock. doc.go says how a lock is recognized.
-- KEYS[1]  lock of any type
-- ARGV[1]  "all": read all fields; "some": a sample will do for a hash with a lease
-- ARGV[2]  an owner that the caller expects, which helps if HKEYS is denied; may be empty
-- Reply    {1, 0} if the key is a lock or does not exist, otherwise an error. For the
--          calling script, that has the field "owners" if it has counted them.
-- It changes nothing.
local size = redis.call('HLEN', KEYS[1])
if size == 0 then return {1, 0} end
local refusal = {err = 'WRONGTYPE the key stores other data: a hash that is not a lock'}
local mode = redis.call('HGET', KEYS[1], 'mode')
if mode and mode ~= 'read' and mode ~= 'write' or not mode and size > 1 then return refusal end

-- Returns the fields that a command lists, or nil if it is denied. From Redis 7.0 on, asking
-- first keeps that out of ACL LOG.
local function list(...)
  if redis.acl_check_cmd and select(2, pcall(redis.acl_check_cmd, ...)) ~= true then return nil end
  local fields = redis.pcall(...)
  return type(fields) == 'table' and not fields.err and fields or nil
end

local ttl, maxSize = redis.call('PTTL', KEYS[1]), 250000
local hasLease = ttl >= 0 and ttl < 1e12
local sampled = ARGV[1] == 'some' and hasLease or size > maxSize
local fields
if size <= 32 or not sampled then
  fields = list('HKEYS', KEYS[1])
elseif redis.acl_check_cmd then -- otherwise ACL LOG could record a denial in each turn
  fields = list('HRANDFIELD', KEYS[1], '3')
end
if not fields and size == 1 and ARGV[2] ~= '' and redis.call('HEXISTS', KEYS[1], ARGV[2]) == 1 then fields = {ARGV[2]} end
if not fields then
  if size > maxSize then return refusal end
  if hasLease then return {1, 0} end
  return redis.error_reply('NOPERM the key has no TTL and may store other data; checking that requires the ACL permission for HKEYS')
end

local owners, others = 0, 0
-- Besides the mode and its last owner, any three fields include data.
for i = 1, sampled and math.min(#fields, 3) or #fields do
  local field = fields[i]
  local client, number, side = string.match(field, '^([%w_.-]+):(%-?%d+)(.*)$')
  if (side == '' or side == ':write') and (
    #client == 36 and string.find(client, '^%x+%-%x+%-%x+%-%x+%-%x+$') or
    #number >= (hasLease and 10 or 14) and #number <= 16 and string.find(redis.call('HGET', KEYS[1], field), '^[1-9]%d*$')
  ) then
    owners = owners + 1
  elseif field ~= 'mode' then
    others = others + 1
  end
end
-- A lone mode with a lease remains if an operator has removed the owners.
if others == 0 and (owners > 0 or hasLease) then return {1, 0} end
refusal.owners = not sampled and owners
return refusal
