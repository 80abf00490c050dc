-- Runs a force-unlock, unless the key stores other data.
-- KEYS     those of the inner script
-- ARGV[1]  the owner to release; empty: any
-- ARGV[2]  name of the inner script, whose arguments follow
-- Reply    the inner reply, or the error of check.lua
-- Sent only once, like the inner script.
local innerArg = 2
local checked = run('data.check', {KEYS[1]}, 0, {'all', ARGV[1]}, 0)
if checked.err then return checked end
return run(ARGV[innerArg], KEYS, K, ARGV, A + innerArg)
