-- Reads fields of a client key. Changes nothing.
-- KEYS[1]  the client key
-- ARGV[1]  owners, separated by spaces. Unless it is empty, entries of the lists "holds"
--          and "calls" that name none of them are omitted.
-- ARGV[2]  field, maximum size in bytes, ...
-- Reply    {ttl ms, value, ...}; a value is empty if it is missing or too large.
--          {} if the key is missing or is not a hash.
local ttl = redis.call('PTTL', KEYS[1])
if ttl == -2 then return {} end

-- Searches the text, because decoding a list costs far more and most have no match. Every
-- entry begins with the same member, and a JSON string cannot contain that unescaped.
local function filter(list)
  local named = {}
  for owner in string.gmatch(ARGV[1], '%S+') do
    if string.find(list, owner .. '"', 1, true) then named[#named + 1] = owner .. '"' end
  end
  if #named == 0 then return '' end
  local opening = string.match(list, '^%[({"%a+":)')
  if not opening then return list end
  local entries, from = {}, 2
  while from < #list do
    local to = string.find(list, ',' .. opening, from, true) or #list
    local entry = string.sub(list, from, to - 1)
    for _, owner in ipairs(named) do
      if string.find(entry, owner, 1, true) then
        entries[#entries + 1] = entry
        break
      end
    end
    from = to + 1
  end
  return '[' .. table.concat(entries, ',') .. ']'
end

local reply = {ttl}
for i = 2, #ARGV, 2 do
  local value = redis.pcall('HGET', KEYS[1], ARGV[i]) or ''
  if type(value) == 'table' then
    if string.find(value.err, 'WRONGTYPE', 1, true) then return {} end
    return value
  end
  if #value > tonumber(ARGV[i + 1]) then value = '' end
  if ARGV[1] ~= '' and (ARGV[i] == 'holds' or ARGV[i] == 'calls') then value = filter(value) end
  reply[#reply + 1] = value
end
return reply
