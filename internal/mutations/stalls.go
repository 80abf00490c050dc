package mutations

// Multi locks with a member on a stalled server.
var stalls = []Mutation{
	mutate("stall: a multi lock keeps its members", "TestAMultiLockReleasesItsMembersWhileAReplyIsLate",
		"group.Sleep(ctx, limit)", "group.Sleep(ctx, 100*limit)"),
	mutate("stall: each multi lock finds out for itself", "TestQueuedMultiLocksPassTheirTurnsOnDuringAStall",
		"return waited > 0 &&", "return false &&"),
	mutate("stall: new multi locks queue at a healthy member", "TestNewMultiLocksDoNotQueueAtAHealthyMemberDuringAStall",
		"found != nil && !a.isStalled", "false && !a.isStalled"),
	mutate("stall: a collecting multi lock waits for its patience", "TestACollectingMultiLockBacksOffDuringAStall",
		"a.replyLimit(m.claim.Latency())", "time.Hour"),
	mutate("stall: the final renewal keeps the members", "TestAMultiLockReleasesItsMembersWhileTheFinalRenewalIsLate",
		"a.staggered && !a.SingleAttempt", "false"),
	mutate("stall: two single attempts fail each other", "TestOneOfTwoSingleAttemptsSucceedsAfterABackOff",
		"a.outOfOrder = true", ""),
	mutate("stall: a late reply costs a turn at a fair member", "TestASlightlyLateReplyCostsNoTurnAtAFairMember",
		"a.hasFairMember &&", "false &&"),
	mutate("stall: members are not confirmed after the pause", "TestAMemberThatIsDeletedDuringThePauseDoesNotCount",
		"a.kept = false, true", "a.kept = false, false"),
	mutate("stall: the waiters stay split afterward", "TestCallsRejoinTheOtherWaitersAfterAStall",
		"a.rejoinWaiters(found)", "found"),
	mutate("stall: a distant server counts as stalled", "TestAMultiLockDoesNotMistakeSlowServersForStalledOnes",
		"3*latency", "0*latency"),
}
