-- Dispatch: run one operation or a list of them, each with its own reply or error.
-- One:   KEYS and ARGV are the operation's own, and the last ARGV is its script's name.
-- List:  KEYS has the keys of all operations in order. ARGV has, for each operation, its
--        script's name, key count, argument count and arguments. The last ARGV is empty.
-- The script name "all" denotes an atomic group of operations; see runAtomic.
-- A check (witness/check.lua) may follow either form. Its two keys are then the last ones, and its
-- argument and "server.check" precede the last ARGV.
-- returns  the reply to one operation, or an array of the replies to a list; or
--          {"checked", that, the reply of the check}, unless the check has replied {1, 0}
-- A reply is the script's result, an array that starts with a number, or an error string.
-- {1, n} is returned as the number n, which Redis writes in a quarter of the time.
-- NewProgram defines run(verb, KEYS, K, ARGV, A) above, where verb is a script's name.
-- The operation's keys start after KEYS[K], and its arguments after ARGV[A].
local name, last = ARGV[#ARGV], #ARGV - 1
local checks = ARGV[last] == 'server.check' and #KEYS > 2 and KEYS[#KEYS] == KEYS[1]
if checks then last = last - 2 end
local result
local refused = false -- a replica refused a write, so this command wrote nothing

if name ~= '' and name ~= 'all' then
  -- In this common case, Redis does not create the functions below.
  local _, reply = pcall(run, name, KEYS, 0, ARGV, 0)
  if type(reply) == 'table' then
    reply = reply[1] == 1 and not reply[3] and type(reply[2]) == 'number' and reply[2] or reply.err or reply
  end
  result, refused = reply, type(reply) == 'string' and string.find(reply, 'READONLY ', 1, true)
else
  local KEYS, ARGV, pcall, type = KEYS, ARGV, pcall, type

  local function runOne(name, key, arg)
    local _, reply = pcall(run, name, KEYS, key, ARGV, arg)
    if type(reply) == 'table' then
      if reply[1] == 1 and not reply[3] and type(reply[2]) == 'number' then return reply[2] end
      if not reply.err then return reply end
      reply = reply.err
    end
    refused = refused or type(reply) == 'string' and string.find(reply, 'READONLY ', 1, true)
    return reply
  end

  -- Run operations until one does not reply {1, ...}, then roll back the earlier ones in
  -- reverse order. Their keys start after KEYS[key]. ARGV from arg + 1 to last has, for
  -- each operation, its script's name, its rollback script's name, and the key count,
  -- argument count and arguments, which both scripts share.
  -- returns  n if every reply is {1, n}; {0, reply, ...} for other successes;
  --          {i, reply} if operation i failed; or the error string of that operation
  local function runAtomic(key, arg, last)
    local replies, starts, uniform = {0}, {}, true
    while arg < last do
      local n = #replies
      starts[n] = arg
      local reply = runOne(ARGV[arg + 1], key, arg + 4)
      if type(reply) ~= 'number' and (type(reply) ~= 'table' or reply[1] ~= 1) then
        for i = n - 1, 1, -1 do
          arg = starts[i]
          key = key - ARGV[arg + 3]
          runOne(ARGV[arg + 2], key, arg + 4)
        end
        if type(reply) == 'string' then return reply end
        return {n, reply}
      end
      replies[n + 1] = reply
      uniform = uniform and reply == replies[2]
      key, arg = key + ARGV[arg + 3], arg + 4 + ARGV[arg + 4]
    end
    return uniform and type(replies[2]) == 'number' and replies[2] or replies
  end

  result = {}
  if name == 'all' then
    result = runAtomic(0, 0, last)
  else
    local key, arg = 0, 0
    while arg < last do
      local nkeys, nargs = ARGV[arg + 2], ARGV[arg + 3]
      arg = arg + 3
      if ARGV[arg - 2] == 'all' then
        result[#result + 1] = runAtomic(key, arg, arg + nargs)
      else
        result[#result + 1] = runOne(ARGV[arg - 2], key, arg)
      end
      key, arg = key + nkeys, arg + nargs
    end
  end
end

if refused then
  -- As the error of the whole command, this makes the client look for the master. A former master
  -- appends its receipt; see receipt.go.
  return redis.error_reply("READONLY You can't write against a read only replica." .. (run('server.receipt') or ''))
end
if checks and result then
  local succeeded, reply = pcall(run, 'server.check', KEYS, #KEYS - 2, ARGV, last)
  if not succeeded or reply[2] ~= 0 then return {'checked', result, type(reply) == 'table' and reply.err or reply} end
end
return result
