package mutations

// Multi locks with a member on a stalled server.
var stalls = []Mutation{
	mutate("stall: a multi lock keeps its members", "TestAMultiLockReleasesItsMembersWhileAReplyIsLate",
		"multilock/stall.go", "group.Sleep(ctx, limit)", "group.Sleep(ctx, 100*limit)"),
	mutate("stall: each multi lock finds out for itself", "TestQueuedMultiLocksPassTheirTurnsOnDuringAStall",
		"multilock/stall.go", "return waited > 0 &&", "return false &&"),
	mutate("stall: new multi locks queue at a healthy member", "TestNewMultiLocksDoNotQueueAtAHealthyMemberDuringAStall",
		"multilock/wait.go", "found != nil && !a.isStalled", "false && !a.isStalled"),
	mutate("stall: a collecting multi lock waits for its patience", "TestACollectingMultiLockBacksOffDuringAStall",
		"multilock/holders.go", "a.replyLimit(m.claim.Latency())", "time.Hour"),
	mutate("stall: the final renewal keeps the members", "TestAMultiLockReleasesItsMembersWhileTheFinalRenewalIsLate",
		"multilock/acquisition.go", "a.staggered && !a.SingleAttempt", "false"),
	mutate("stall: two single attempts fail each other", "TestOneOfTwoSingleAttemptsSucceedsAfterABackOff",
		"multilock/stall.go", "a.outOfOrder = true", ""),
	mutate("stall: a late reply costs a turn at a fair member", "TestASlightlyLateReplyCostsNoTurnAtAFairMember",
		"multilock/stall.go", "a.hasFairMember &&", "false &&"),
	mutate("stall: members are not confirmed after the pause", "TestAMemberThatIsDeletedDuringThePauseDoesNotCount",
		"multilock/stall.go", "a.kept = false, true", "a.kept = false, false"),
	mutate("stall: the waiters stay split afterward", "TestCallsRejoinTheOtherWaitersAfterAStall",
		"multilock/acquisition.go", "a.rejoinWaiters(found)", "found"),
	mutate("stall: a distant server counts as stalled", "TestAMultiLockDoesNotMistakeSlowServersForStalledOnes",
		"multilock/stall.go", "3*latency", "0*latency"),
}
