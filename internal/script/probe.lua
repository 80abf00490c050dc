-- Probe: write, read or delete the marker by which a client recognizes a server.
-- It is sent by itself, not as part of the program.
-- KEYS[2]  marker, a hash      KEYS[1], KEYS[3]  not accessed; a proxy routes by them
-- ARGV[1]  "write", "read" or "delete"           ARGV[2]  the marker's TTL, ms
-- returns  1 if the marker was written or found, otherwise 0
if ARGV[1] == 'read' then return redis.call('EXISTS', KEYS[2]) end
if ARGV[1] == 'delete' then return redis.call('DEL', KEYS[2]) end
redis.call('PEXPIRE', KEYS[2], ARGV[2]) -- if an ACL forbids it, fail before creating the key
redis.call('HSET', KEYS[2], 'probe', '')
return redis.call('PEXPIRE', KEYS[2], ARGV[2])
