-- Returns the latest token that was issued. Changes nothing. Sent as "fencedlock.last".
-- KEYS[1]  lock: hash, owner -> hold count
-- KEYS[2]  latest token: string
-- Reply    {1, token as text}; '0' if there is none. The caller validates the text.
redis.call('HDEL', KEYS[1], '') -- no-op write: fails on a replica
return {1, redis.call('GET', KEYS[2]) or '0'}
