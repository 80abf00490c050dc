-- Check: follow a batch of acquires, and show whether the server may grant them; see
-- grace_check.go.
-- KEYS[1]  the epoch marker
-- KEYS[2]  in the script call of the acquires, the key of their lock, because a proxy may route by
--          the last key
-- ARGV[1]  "=" and the marker's field "epoch", if the client's latest witness still describes the
--          server; otherwise the request of a new witness
-- Reply    {1, 0} if the field is unchanged, {1, 1} if not, or the reply of witness.lua
if string.byte(ARGV[1]) == 61 then
  return {1, redis.call('HGET', KEYS[1], 'epoch') == string.sub(ARGV[1], 2) and 0 or 1}
end
return run('server.identify', KEYS, K, ARGV, A)
