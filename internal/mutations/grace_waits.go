package mutations

// graceWaits lists bugs in how calls wait through a grace period.
var graceWaits = []Mutation{
	mutate("grace wait: the period counts", "TestAWaitContinuesAfterAGracePeriod",
		"max(w.wait+t.total, ", "max(w.wait, "),
	mutate("grace wait: only errors show the period", "TestAWaitContinuesAfterAGracePeriod",
		"latest = w.locks.LatestGrace()", ""),
	mutate("grace wait: an early end wakes no call", "TestCallsWakeWhenAGracePeriodEndsEarly",
		"s.ended = recovery.Ended()", ""),
	mutate("grace wait: an early end wakes no single attempt", "TestCallsWakeWhenAGracePeriodEndsEarly",
		"s.ended = grace.Ended()", ""),
	mutate("grace wait: a short context expects no early end", "TestCallsWakeWhenAGracePeriodEndsEarly",
		"left > 0 && grace.AwaitsReceipt", "false"),
	mutate("grace wait: a short context always waits", "TestACallWhoseContextEndsWithinAGracePeriod",
		" && grace.AwaitsReceipt", ""),
	mutate("grace wait: an early end does not shorten the wait", "TestOnlyTheActualLengthOfAGracePeriod",
		"w.grace.noteEarlyEnd()", ""),
	mutate("grace wait: no budget", "TestRepeatedGracePeriods",
		"const maxGracePeriods = 3", "const maxGracePeriods = 30"),
	mutate("grace wait: a minority prolongs the wait", "TestTheGracePeriodsOfSeveralServers",
		"spare := (len(members) - 1) / 2", "spare := 0"),
	mutate("take-up: ignores the grace period", "TestTakeUpKeepsTheLockThroughAGracePeriod",
		"return script.HeedsGrace | script.KeepsPlace", "return 0"),
	mutate("take-up: the lease expires in the grace period", "TestTakeUpKeepsTheLockThroughAGracePeriod",
		"return script.HeedsGrace | script.KeepsPlace", "return script.HeedsGrace"),
	mutate("take-up: giving up frees the lock", "TestATakeUpThatGivesUpLeavesTheTokenValid",
		"case r.untrusted:", "case false:"),
}
