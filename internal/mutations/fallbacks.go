package mutations

// Other mechanisms whose failure a slower fallback would hide.
var fallbacks = []Mutation{
	// Fallback: a lease or queue entry expires.
	mutate("missing undo", "TestAnUnansweredTryLockIsRolledBack", "internal/holding/rollback.go", "u.send(at)", "u.end()"),
	mutate("a dead writer's mark stays", "TestADeadWaitersReservationEndsQuickly/killed/read",
		"internal/advisory/queue.lua", "redis.call('DEL', marks())", ""),
	mutate("an admitted caller's lost acquire stays", "TestAdmittedCallersWithLostRepliesLeakNoPermit",
		"internal/engine/request.go", "r.o.StartRollback(unanswered...)", "_ = unanswered"),
	mutate("a rollback of permits ends before a late acquire", "TestAPermitAcquireThatExecutesLate",
		"internal/holding/rollback.go", "(u.wasHeld || sentAfterAcquires && !u.validFrom.IsZero())", "true"),
	mutate("a fair rollback ends before a late attempt", "TestAFirstAttemptThatExecutesAfterCancellation",
		"internal/holding/rollback.go", "(u.wasHeld || sentAfterAcquires && !u.validFrom.IsZero())", "true"),
	mutate("an expired hold is not released", "TestInvariant6AnExpiredHoldIsReleasedAndNoLongerRenewed",
		"internal/holding/end.go", "if release {", "if false && release {"),
	mutate("a canceled fair waiter stays queued", "TestCallerThatGivesUpLeavesNoWaiterState",
		"internal/engine/wait_fair.go", "if h == nil && w.mayBeQueued &&", "if false &&"),
	mutate("a canceled waiter stays in the advisory queue", "TestACanceledWaiterLeavesTheQueueBeforeItReturns",
		"internal/engine/wait_advisory.go", "if !t.stored && len(t.unanswered) == 0 {", "if true {"),
	mutate("a canceled writer's mark stays", "TestAWriterThatTimesOutAdmitsTheReadersBehindIt",
		"internal/engine/request.go", "if r.leavesMarker() && r.o != nil &&", "if false &&"),

	// Fallback: the next renewal detects the loss.
	mutate("ForceUnlock does not notify the holder", "TestForceUnlockNotifiesTheHolderImmediately",
		"internal/presence/force_unlock.go", "f.pendingKeys[key] = true", "_ = key"),
	mutate("holds are not verified after a reconnect", "TestASubscribedHolderDetectsARestartBeforeItsNextRenewal",
		"internal/presence/force_unlock.go", "f.verifyAll = true", ""),

	// Fallback: a timeout and a retry.
	mutate("a wait ends at a temporary error", "TestLockRetriesWhileTheServerHasTooManyClients",
		"internal/engine/acquisition.go", "if !retry.WaitToRetryShared(a.waitCtx, err, a.sharedOr(w.shared)) {", "if true {"),
	mutate("a resumed run grants the grace period", "TestASuspendedRunKillsItsCommandWhenItResumes",
		"cmd/holdfast/internal/supervisor/supervisor.go", "time.Until(trustedUntil(s.Hold)) <= 0 {", "false {"),
	mutate("a duplicate's pool timeout ends the attempt", "TestAPoolTimeoutOfADuplicateDoesNotFailTheAcquire",
		"internal/backend/exec.go", "pending = true", "pending = false"),
	mutate("stalled workers are not replaced", "TestStalledWorkersAreReplaced",
		"internal/script/workers.go", "elapsed >= p.stallAfter:", "false:"),
	mutate("cluster nodes share a worker pool", "TestAFrozenNodeDoesNotBlockCallsToOtherNodes",
		"internal/script/sender.go", "server := s.Topology.ServerOf(key)", `server := ""`),
	mutate("duplicates use unverified connections", "TestEveryOperationSucceedsAfterIdleConnectionsHaveDied",
		"internal/script/sender.go", "verify: conn == VerifiedConnection", "verify: false"),

	// Fallback: the slower way to do the same.
	mutate("no local handoff", "TestUnlockHandsOffToALocalWaiterWithoutACommand",
		"internal/holding/handoff.go", "if !allowed ||", "if true || !allowed ||"),
	mutate("RESTORE is never used", "TestRestoreResumesAfterContention",
		"internal/script/restore.go", "return r.state.Load() == restoreUsable &&", "return false &&"),
	mutate("operations are never batched", "TestDirectConnectionsAreBatched",
		"internal/script/topology.go", "case e.covers(key):", "case false:"),
}
