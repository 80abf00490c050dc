-- Last: tell the token that was given last.
-- KEYS[1]  name                hash: owner -> hold count
-- KEYS[2]  token               string: the last one that was given
-- returns  {1, token}          as text, which the caller validates; '0' if there is none
redis.call('HDEL', KEYS[1], '') -- changes nothing; a replica must not answer for the lock
return {1, redis.call('GET', KEYS[2]) or '0'}
