-- Writes fields of a client key, unless it has a newer report of the same client. A
-- delayed duplicate thus cannot lower the sequence number, on which the confirmation of a
-- deadlock relies.
-- KEYS[1]  the client key
-- ARGV[1]  TTL, ms
-- ARGV[2]  "seq", ARGV[3] its value
-- ARGV[4]  "started", ARGV[5] its value
-- ARGV[6]  further fields and values
-- Reply    1 if written, otherwise 0
if redis.pcall('HGET', KEYS[1], 'started') == ARGV[5]
  and (tonumber(redis.call('HGET', KEYS[1], 'seq') or '') or 0) > tonumber(ARGV[3]) then
  return 0
end
redis.call('HSET', KEYS[1], unpack(ARGV, 2))
return redis.call('PEXPIRE', KEYS[1], ARGV[1])
