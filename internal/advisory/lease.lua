-- Reads a lock's lease for a waiter that has no entry in the advisory queue.
-- KEYS[1]  lock: hash, owner -> hold count
-- Reply    {0, ttl ms}  -1: no TTL; -2: the lock is free
-- It changes nothing.
redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica, and for another type
return {0, redis.call('PTTL', KEYS[1])}
