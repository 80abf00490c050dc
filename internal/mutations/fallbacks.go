package mutations

// Other mechanisms whose failure a slower fallback would hide.
var fallbacks = []Mutation{
	// Fallback: a lease or queue entry expires.
	mutate("missing undo", "TestAnUnansweredTryLockIsRolledBack", "u.send(at)", "u.end()"),
	mutate("a dead writer's mark stays", "TestADeadWaitersReservationEndsQuickly/killed/read",
		"redis.call('DEL', marks())", ""),
	mutate("an admitted caller's lost acquire stays", "TestAdmittedCallersWithLostRepliesLeakNoPermit",
		"r.o.StartRollback(unanswered...)", "_ = unanswered"),
	mutate("a rollback of permits ends before a late acquire", "TestAPermitAcquireThatExecutesLate",
		"(u.wasHeld || sentAfterAcquires && !u.validFrom.IsZero())", "true"),
	mutate("a fair rollback ends before a late attempt", "TestAFirstAttemptThatExecutesAfterCancellation",
		"(u.wasHeld || sentAfterAcquires && !u.validFrom.IsZero())", "true"),
	mutate("an expired hold is not released", "TestInvariant6AnExpiredHoldIsReleasedAndNoLongerRenewed",
		"if release {", "if false && release {").in("end.go"),
	mutate("a canceled fair waiter stays queued", "TestCallerThatGivesUpLeavesNoWaiterState",
		"if h == nil && w.mayBeQueued &&", "if false &&"),
	mutate("a canceled waiter stays in the advisory queue", "TestACanceledWaiterLeavesTheQueueBeforeItReturns",
		"if !t.stored && len(t.unanswered) == 0 {", "if true {"),
	mutate("a canceled writer's mark stays", "TestAWriterThatTimesOutAdmitsTheReadersBehindIt",
		"if r.leavesMarker() && r.o != nil &&", "if false &&"),

	// Fallback: the next renewal detects the loss.
	mutate("ForceUnlock does not notify the holder", "TestForceUnlockNotifiesTheHolderImmediately",
		"f.pendingKeys[key] = true", "_ = key"),
	mutate("holds are not verified after a reconnect", "TestASubscribedHolderDetectsARestartBeforeItsNextRenewal",
		"f.verifyAll = true", ""),

	// Fallback: a timeout and a retry.
	mutate("a wait ends at a temporary error", "TestLockRetriesWhileTheServerHasTooManyClients",
		"if !retry.WaitToRetryShared(a.waitCtx, err, a.sharedOr(w.shared)) {", "if true {"),
	mutate("a resumed run grants the grace period", "TestASuspendedRunKillsItsCommandWhenItResumes",
		"time.Until(trustedUntil(s.Hold)) <= 0 {", "false {"),
	mutate("a duplicate's pool timeout ends the attempt", "TestAPoolTimeoutOfADuplicateDoesNotFailTheAcquire",
		"pending = true", "pending = false"),
	mutate("stalled workers are not replaced", "TestStalledWorkersAreReplaced",
		"elapsed >= p.stallAfter:", "false:"),
	mutate("cluster nodes share a worker pool", "TestAFrozenNodeDoesNotBlockCallsToOtherNodes",
		"server := s.Topology.ServerOf(key)", `server := ""`),
	mutate("duplicates use unverified connections", "TestEveryOperationSucceedsAfterIdleConnectionsHaveDied",
		"verify: conn == VerifiedConnection", "verify: false"),

	// Fallback: the slower way to do the same.
	mutate("no local handoff", "TestUnlockHandsOffToALocalWaiterWithoutACommand",
		"if !allowed ||", "if true || !allowed ||"),
	mutate("RESTORE is never used", "TestRestoreResumesAfterContention",
		"return r.state.Load() == restoreUsable &&", "return false &&"),
	mutate("operations are never batched", "TestDirectConnectionsAreBatched",
		"case e.covers(key):", "case false:"),
}
