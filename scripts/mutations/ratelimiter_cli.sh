# The test kit's rate limiter. A waiter also polls, which hides a missing wake-up.

mutate "freeing a busy rate limiter wakes no waiter" TestBusyRateLimiterGrantsNothingUntilItIsFreed \
	holdfasttest/busy_limiter.go "ratelimiter.Wake(c.engine, key)" "_ = c"
