package mutations

// finish lists bugs in the handling of work that continues after a failover has lost its lock.
var finish = []Mutation{
	mutate("finish: a group's ErrLost precedes the end of its hold", "TestANestedCallOfAMultiLockReports",
		"b.AwaitProtections()", "_ = b"),
	mutate("finish: a leader uses up the period", "TestALeaderWhoseLockIsMissing",
		"h.endless = opts.Endless", ""),
	mutate("finish: the work runs to the end of the period", "TestAMissingHoldEndsASecondBefore/promotion/plain",
		"end := until.Add(-finishMargin)", "end := until"),
	mutate("finish: a longer period prolongs the work", "TestALongerGracePeriodDoesNotProlong",
		"time.Now().Add(maxFinish)", "time.Now().Add(time.Hour)"),
	mutate("finish: any period protects a holder", "TestAMissingHoldThatNoGracePeriodProtects",
		`r.predecessor != "" && r.predecessor == s.granting`, "true"),
	mutate("finish: a missing owner is not verified again", "TestAMissingHoldThatNoGracePeriodProtects",
		"if !o.isMissing() && o.recordNotHeld() == Lost {", "if o.isMissing() {\nreturn true\n} else {"),
	mutate("finish: a force-unlocked hold continues", "TestAForceUnlockDuringTheGracePeriod",
		"leads || o.forceAnnounced", "leads"),
	mutate("finish: a failed release hides the loss", "TestTheFailedReleaseOfAMissingHold",
		"reason, r.wasLost = Lost, true", "r.wasLost = false"),
	mutate("finish: an inner Unlock cancels the outer work", "TestACallThatFindsTheLockMissing/plain",
		"othersMayFinish && o.markMissing()", "false"),
	mutate("finish: each missing hold sends a witness", "TestMissingHoldsShareAWitness",
		"len(q.waiting[server]) > 1", "false"),
}
