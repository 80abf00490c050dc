-- Keeps a held lock whose hash has other data from expiring, with a TTL of 200 years.
-- Without any TTL, the next renewal would set one, even of 1 ms, once the data is gone.
-- KEYS[1]  lock of any type
-- Reply    {1, 0}
-- Idempotent. It is allowed when Redis is out of memory.
redis.call('PEXPIRE', KEYS[1], '6311520000000')
return {1, 0}
