package mutations

// names lists bugs by which a rate limiter, a semaphore or a latch changes keys of its twin or
// of the application.
var names = []Mutation{
	mutate("limiter: a twin is created", "TestALimiterIsRefusedWhileItsTwinExists",
		"(not settings[1] or ", "("),
	mutate("limiter: two existing twins are both used", "TestOfTwoExistingTwins",
		" or string.sub(ARGV[1], 1, 1) ~= '{')", ")"),
	mutate("limiter: Delete removes the grants of the twin", "TestALimiterIsRefusedWhileItsTwinExists",
		"if run(", "if false and run("),
	mutate("limiter: a hash with further fields is a limiter", "TestALimiterLeavesOtherDataAlone",
		"fields == (settings[4]", "fields >= (settings[4]"),
	mutate("limiter: any sorted set is a log", "TestALimiterLeavesOtherDataAlone",
		"or newest[1] and", "or false and"),

	mutate("counter: any digits are a counter", "TestALatchLeavesOtherDataAlone",
		"[1-9]%d*", "%d+").in("read.lua"),
	mutate("counter: a twin makes no claim", "TestTwinSemaphoresKeepTheirLimits",
		"if twinExists then", "if false then"),
	mutate("counter: a new twin takes over unclaimed entries", "TestTwinSemaphoresKeepTheirLimits",
		" or not user and twinExists and not exists", ""),
	mutate("counter: any integer is a twin", "TestANumberUnderTheOtherNameIsNoTwin",
		"twinExists and not exists", "twinExists"),
	mutate("semaphore: SetPermits overwrites other data", "TestASemaphoreLeavesOtherDataAlone",
		"run('counter.read', KEYS, K, {}, 0)", "").in("size.lua"),
	mutate("semaphore: the expired permits of a twin are lost", "TestTwinSemaphoresKeepTheirLimits",
		"if other.twin then", "if false then"),
	mutate("semaphore: a late renewal reclaims the permits of a twin", "TestALateRenewalLeavesTheTwinsPermits",
		"renewOnly and not held and {} or ", ""),
	mutate("latch: opening deletes the work names of the twin", "TestTwinLatchesKeepTheirCounts",
		" .. ':holdfast_unused'", "").in("twin.lua"),
	mutate("latch: the work names of an open twin stay", "TestTheWorkNamesOfAnOpenTwin",
		"if other and not other.twin then", "if false then"),
}
