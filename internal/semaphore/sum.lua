-- Adds up the permits of a Semaphore's holders. A subroutine that changes nothing. Its cost
-- grows with the number of holders in the range; doc.go explains why no total is stored.
-- KEYS     as in acquire.lua
-- ARGV[1], ARGV[2]  range of expiry times, as for ZRANGEBYSCORE
-- Reply    the number of permits
local entries, permits = redis.call('ZRANGEBYSCORE', KEYS[2], ARGV[1], ARGV[2]), 0
for i = 1, #entries do
  -- Most holders have one permit, and the pattern takes several times as long.
  permits = permits + (string.sub(entries[i], -2) == '/1' and 1 or string.match(entries[i], '^.*/(%d+)$'))
end
return permits
