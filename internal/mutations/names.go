package mutations

// names lists bugs by which a rate limiter, a semaphore or a latch changes keys of its twin or
// of the application.
var names = []Mutation{
	mutate("limiter: a twin is created", "TestALimiterIsRefusedWhileItsTwinExists",
		"internal/ratelimiter/open.lua", "(not settings[1] or ", "("),
	mutate("limiter: two existing twins are both used", "TestOfTwoExistingTwins",
		"internal/ratelimiter/open.lua", " or string.sub(ARGV[1], 1, 1) ~= '{')", ")"),
	mutate("limiter: Delete removes the grants of the twin", "TestALimiterIsRefusedWhileItsTwinExists",
		"internal/ratelimiter/delete.lua", "if run(", "if false and run("),
	mutate("limiter: a hash with further fields is a limiter", "TestALimiterLeavesOtherDataAlone",
		"internal/ratelimiter/settings.lua", "fields == (settings[4]", "fields >= (settings[4]"),
	mutate("limiter: any sorted set is a log", "TestALimiterLeavesOtherDataAlone",
		"internal/ratelimiter/grants.lua", "or newest[1] and", "or false and"),

	mutate("counter: any digits are a counter", "TestALatchLeavesOtherDataAlone",
		"internal/counter/read.lua", "[1-9]%d*", "%d+"),
	mutate("counter: a twin makes no claim", "TestTwinSemaphoresKeepTheirLimits",
		"internal/counter/claim.lua", "if twinExists then", "if false then"),
	mutate("counter: a new twin takes over unclaimed entries", "TestTwinSemaphoresKeepTheirLimits",
		"internal/counter/claim.lua", " or not user and twinExists and not exists", ""),
	mutate("counter: any integer is a twin", "TestANumberUnderTheOtherNameIsNoTwin",
		"internal/counter/claim.lua", "twinExists and not exists", "twinExists"),
	mutate("semaphore: SetPermits overwrites other data", "TestASemaphoreLeavesOtherDataAlone",
		"internal/semaphore/size.lua", "run('counter.read', KEYS, K, {}, 0)", ""),
	mutate("semaphore: the expired permits of a twin are lost", "TestTwinSemaphoresKeepTheirLimits",
		"internal/semaphore/twin.lua", "if other.twin then", "if false then"),
	mutate("semaphore: a late renewal reclaims the permits of a twin", "TestALateRenewalLeavesTheTwinsPermits",
		"internal/semaphore/acquire.lua", "renewOnly and not held and {} or ", ""),
	mutate("latch: opening deletes the work names of the twin", "TestTwinLatchesKeepTheirCounts",
		"internal/latch/twin.lua", " .. ':holdfast_unused'", ""),
	mutate("latch: the work names of an open twin stay", "TestTheWorkNamesOfAnOpenTwin",
		"internal/latch/twin.lua", "if other and not other.twin then", "if false then"),
}
