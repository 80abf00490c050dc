-- Functions that read facts about the server, for the other parts of the witness.

-- Runs a command that may be forbidden. From Redis 7.0, checking the permission first keeps
-- a denial out of the ACL log.
local function try(...)
  if redis.acl_check_cmd then
    local known, permitted = pcall(redis.acl_check_cmd, ...)
    if not (known and permitted) then return nil end
  end
  return redis.pcall(...)
end

-- Returns a section of INFO, which is empty if the script may not read it.
local function info(section)
  local text = try('INFO', section)
  return type(text) == 'string' and text or ''
end

local function has(text, part) return string.find(text, part, 1, true) end
local function number(text, field) return tonumber(string.match(text, '\n' .. field .. ':(%d+)')) or 0 end

-- Returns the first 12 digits of a replication ID or run ID, or nil.
local function shortID(text, field) return string.match(text, field .. ':(' .. string.rep('%x', 12) .. ')') end
