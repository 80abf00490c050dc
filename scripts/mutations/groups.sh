# Multi locks: taking turns, collecting and backing off.
mutate "a multi lock never collects" 'TestAMultiLockWaitsAtMostHalfASecondLongerThanNestedLocks/^fair' multilock/wait.go \
	"wait := 900 * time.Millisecond" "wait := time.Minute"
mutate "a multi lock always collects" TestTransfersBetweenRandomAccountsRunConcurrently multilock/wait.go \
	"wait := 900 * time.Millisecond" "wait := 0 * time.Millisecond"
mutate "a multi lock with a short wait never collects" TestAMultiLockWorksWithAShortWait multilock/wait.go \
	"min(wait, time.Until(deadline))" "min(wait, 3*time.Until(deadline))"
mutate "a multi lock mistakes the limit of a first attempt for its wait" TestAMultiLockWorksWithAShortWait multilock/wait.go \
	"a.Options.Wait)" "3*a.Options.Wait)"
mutate "a multi lock with a short wait collects at once" TestMultiLocksWithAShortWaitServeMostOfAPeak multilock/wait.go \
	"a.Options.Wait)" "a.Options.Wait/10)"
mutate "a multi lock with a short wait always collects early" TestMultiLocksFindTheirOverloadedMember multilock/wait.go \
	"m.isBottleneck() || isSpread && m.isFair()" "isSpread && false"
long=true mutate "a multi lock with a short wait collects fair members of several servers" TestMultiLocksAreServedBesideAnOverloadedFairLock multilock/wait.go \
	" || isSpread && m.isFair()" " || isSpread && false"
mutate "a multi lock ignores its rivals" TestMultiLocksKeepTheirThroughputAtAPeak multilock/wait.go \
	" && !a.spendSpareTurn(blocker)" ""
mutate "rivals take turns that they have not earned" TestRivalMultiLocksAmongBusyMembersStillCollect multilock/rivals.go \
	"r.spareTurns == 0" "false"
mutate "batches are rivals of a small multi lock" TestRivalsHaveASimilarSize multilock/rivals.go "r.upTo(2*size)" "len(r.sizes)"
mutate "small multi locks are rivals of a batch" TestABatchCollectsAmongItsClientsSmallMultiLocks multilock/rivals.go \
	" - r.upTo(size/2)" ""
mutate "rivals save up turns without limit" TestSpareTurnsAreLimitedAndEndWithTheLastCall multilock/rivals.go \
	", turnsPerCall*len(r.sizes))" ")"
mutate "a multi lock keeps members in a moving queue" TestAMultiLockInAMovingQueueKeepsItsPlaceAndNoOtherMember \
	multilock/wait.go "a.turns > 0 && a.isOverdue()" "a.turns == 0"
mutate "a multi lock gives up its turn at its first fair member" TestAMultiLockQueuesAgainOnlyAtALaterFairMember/first_fair \
	multilock/wait.go "a.isOverdue() && a.hasTimeToCollect()" "false"
mutate "a collecting multi lock queues behind later callers" TestAMultiLockQueuesAgainOnlyAtALaterFairMember/later_plain \
	multilock/collect.go "Reserve: a.timeToFinish()" "AmongSingles: true"
mutate "a multi lock does not queue with single locks" TestAMultiLockGetsItsShareOfAnOverloadedMember multilock/wait.go \
	"AmongSingles: true" "AmongSingles: false"
mutate "a multi lock ignores its bottleneck" TestMultiLocksFindTheirOverloadedMember multilock/wait.go "m.claim.MarkBottleneck()" ""
mutate "a multi lock collects free members one by one" TestACollectingMultiLockTakesFreeMembersTogether multilock/collect.go \
	"missing[:min(limit, len(missing))]" "missing[:1]"
mutate "a multi lock keeps members behind a long hold" TestAMultiLockBehindOneLongHoldDoesNotBlockItsOtherMembers \
	multilock/wait.go "longHeld == nil" "true"
mutate "a multi lock never backs off" 'TestAMultiLockBacksOffFromCallersThatNestInAnotherOrder/2_fair' multilock/collect.go \
	"a.release(kept)" ""
mutate "a multi lock's patience never grows" 'TestAMultiLockGetsItsTurnBetweenLongHolds/fair_4s' multilock/collect.go \
	"c.patience += 2 * rest" ""
mutate "a multi lock keeps its order after a cycle" TestAMultiLockRecognizesACycleAfterALongHold multilock/collect.go \
	"c.backOffs > tolerated" "c.backOffs > tolerated+2"
mutate "a large multi lock changes its order at once" TestALargeMultiLockKeepsTheGlobalOrderAfterOneBackOff multilock/collect.go \
	"min(len(c.order)-2, 2)" "0"
mutate "a collecting multi lock forgets busy members" TestCollectingDoesNotRepeatRequestsForFreeMembers multilock/collect.go \
	" || m.claim.WasBusy()" ""
mutate "a multi lock's unused turn looks like an outage" TestACallerBehindBlockedMultiLocksReportsABusyLock \
	internal/engine/claim_wait.go "local != nil" "local != nil && false"
mutate "a rolled-back member keeps its turn" TestAMultiLockPassesOnATurnThatItCannotUse internal/advisory/undo.lua \
	"return run('advisory.queue', KEYS, K, ARGV, A + rollbackArg)" \
	"return run(ARGV[rollbackArg], KEYS, K, ARGV, A + rollbackArg + innerArg)"

# Multi locks: all or nothing.
mutate "a failed multi lock keeps its members" TestACallThatEndsWhileItCollectsReleasesItsMembers multilock/acquisition.go \
	"if h == nil {" "if false {"
mutate "a failed multi lock extends the caller's lease" TestAFailedMultiLockLeavesTheCallersLease multilock/member.go \
	"m.reenters || !m.isMissing()" "!m.isMissing()"
mutate "kept members are not verified" TestAMemberThatIsLostWhileOthersAreCollectedIsAcquiredAgain multilock/acquisition.go \
	"if !a.kept && (" "if ("
mutate "a kept member's fixed lease is not renewed" TestAFixedLeaseCountsFromTheEndOfTheCollection internal/holding/provisional.go \
	"= true, 0, 0" "= opts.Lease == 0, 0, 0"
mutate "a multi hold stays provisional" TestAFixedLeaseCountsFromTheEndOfTheCollection multilock/acquisition.go "h.Commit()" ""
mutate "a minimum hold time is not restarted" TestAMinimumHoldTimeCountsFromTheEndOfTheCollection multilock/acquisition.go \
	"max(a.Options.Lease, a.Options.MinHold)" "a.Options.Lease"

# Quorum locks.
mutate "a quorum lock has no gate" 'TestContendersForOneGroupTakeTurns/^quorum_16' internal/quorum/acquisition.go \
	"gate = a.chooseGate(res.busy)" ""
mutate "a turn counts twice" TestATurnAtTheGateIsOnlyOneVote internal/quorum/round.go \
	"r.won = append(r.won, m.Claim)" "r.won = append(r.won, m.Claim, m.Claim)"
mutate "a waiter stays at a stale gate" 'TestAContendedQuorumLockOutlivesTheServerThatOrdersIt/locked.*unlimited' \
	internal/quorum/supervisor.go "case released >= s.a.Majority:" "case false:"
mutate "a quorum member keeps the context of its wait" TestAnInterruptedRunDoesNotEndTheCallsWait \
	internal/quorum/acquisition.go "a.wait = previous" "_ = previous"
mutate "a member that is granted after Unlock stays locked" TestAMemberThatIsAcquiredAfterUnlockIsReleased \
	internal/quorum/vote.go "if !joined {" "if false && !joined {"

# Quorum locks of any size.
mutate "quorum size: half is a majority" TestAQuorumOfAnySizeNeedsMoreThanHalfOfItsServers \
	internal/quorum/acquisition.go "n/2 + 1" "(n + 1) / 2"
mutate "quorum size: a query waits for a free majority" TestAQuorumLockOnHalfOfItsServersIsNotLocked \
	redlock/redlock.go "> len(members)-l.majority()" ">= l.majority()"
mutate "quorum size: half of the replies suffice" TestAQuorumLockOnHalfOfItsServersIsNotLocked \
	redlock/redlock.go "certain && len(results) >= l.majority()" "certain"

# Restoring the members of a quorum hold.
mutate "restore: a member outlasts a fixed lease" TestRestoredMembersEndWithTheirHold \
	internal/quorum/keeper.go "holding.LeaseTrustedUntil(h.TrustedUntil().Add(-delay))" "h.LongestLease()"
mutate "restore: a multi lock's lease escapes an inherited limit" TestRestoredMembersEndWithTheirHold \
	internal/group/members.go "h.extendedUntil = end" ""
mutate "restore: a long lease is not verified" TestRestoredMembersEndWithTheirHold \
	internal/quorum/keeper.go "k.verify(h) //" "//"
mutate "restore: a forced unlock is undone" TestAnExtendedHoldRestoresNothingAfterAForcedUnlock \
	internal/quorum/keeper.go "!k.verify(h)" "false"
mutate "restore: outer holds are left out" TestRenewedAndExtendedQuorumHoldsSurviveLosingEachServerInTurn \
	internal/quorum/keeper.go "h.Upkeep().StartKeeper == nil" "h != k.hold"
mutate "restore: every fixed lease has a keeper" TestAFixedLeaseThatIsNeverExtendedRestoresNothing \
	internal/group/upkeep.go "if u.Renewed" "if true"
mutate "restore: a late member stays provisional" TestALateMemberIsProvisionalOnlyAsLongAsItsHold \
	internal/group/members.go "h.committed = true" ""
mutate "restore: a delay postpones the end" TestADelayedRestoreIsTrustedNoLongerThanPlanned \
	internal/engine/claim.go "result.Sent = a.began" ""

# Quorum locks on unequal servers.
mutate "quorum pace: no server is slow" TestContendersInDifferentZonesTakeTurns/a_slow internal/quorum/pace.go \
	"return m.Claim.Latency() >" "return false && m.Claim.Latency() >"
mutate "quorum pace: the gate's zone has a head start" TestContendersInDifferentZonesTakeTurns/the_first \
	internal/quorum/gate.go "return lead" "return 0"
mutate "quorum pace: a distant majority times out" TestADistantMajorityGrantsASingleAttempt internal/quorum/pace.go \
	"min(lease/2, backend.ReplyTimeout)" "min(lease/20, backend.ReplyTimeout)"
mutate "quorum pace: trust counts from a distant reply" TestADistantMajorityGrantsASingleAttempt \
	internal/engine/claim.go "c.a.createHold(c.request, o, result.Sent)" "c.a.createHold(c.request, o, time.Now())"
mutate "quorum pace: a tie is not broken" TestConcurrentSingleAttemptsHaveOneWinner/3 internal/quorum/split.go \
	"retriesPerRank = 3" "retriesPerRank = 0"
mutate "quorum pace: a kept member counts again" TestHalfOfTheMembersIsBusyAndNoMajority internal/quorum/round.go \
	"r.won[len(a.turns):]" "r.won"
mutate "quorum pace: a kept member stays locked" TestHalfOfTheMembersIsBusyAndNoMajority internal/quorum/round.go \
	"defer a.releaseTurns(nil)" ""
mutate "quorum pace: a withdrawn member counts as a vote" TestAMemberThatWasWithdrawnIsNoVote \
	internal/quorum/decision.go "if len(r.won) >= need && validity" "if need -= len(r.withdrawn); len(r.won) >= need && validity"
mutate "quorum pace: a split keeps the fast members" TestAMemberThatWasWithdrawnIsNoVote \
	internal/quorum/round.go "r.withdrawIfSplit()" ""
mutate "quorum pace: a gate is not read again" TestAReleaseDuringAProbeDoesNotMoveTheGate \
	internal/quorum/supervisor.go $'s.readGate(ctx)\n\t\tif changed {' $'false, error(nil)\n\t\tif changed {'
mutate "quorum pace: a short wait does not probe first" TestAStaleKeyBlocksNoCallHoweverShortItsWait \
	internal/quorum/acquisition.go "a.firstGate()" "a.contendedGate()"
mutate "quorum pace: a canceled call leaves no doubt" TestAStaleKeyDoesNotBlockCallsThatAreCanceled \
	internal/quorum/gate.go "gate.recordDoubt()" ""
mutate "quorum pace: a call waits behind its own turn" TestACallThatReturnsToAGateHasOnlyOneVoteThere \
	internal/quorum/gate.go "a.releaseTurns(gate) //" "//"
mutate "quorum pace: a kept turn is not confirmed" TestAKeptMemberThatWasForceUnlockedIsNoVote \
	internal/quorum/round.go "m.kept = true" "m.kept = false"
mutate "quorum pace: a tie's winner confirms nothing" TestAKeptMemberThatWasForceUnlockedIsNoVote \
	internal/quorum/split.go "append(a.turns, m), true" "append(a.turns, m), false"
mutate "quorum pace: a failed Extend reaches restored members" TestRestoredMembersDoNotApplyAnExtendThatFailed \
	internal/group/hold.go "isKept := h.upkeep" "h.extendedUntil = until; isKept := h.upkeep"
long=true mutate "quorum pace: pollers wait for a slow server" TestContendersWithoutAQueueOutpaceASlowServer \
	internal/quorum/split.go "a.hasSlowMember() &&" "false &&"
long=true mutate "quorum pace: a gate without a queue may be slow" TestContendersWithoutAQueueOutpaceASlowServer \
	internal/quorum/gate.go "case a.IsSlow(m) != a.IsSlow(other):" "case false:"
long=true mutate "quorum pace: a turn leaves no time for a slow server" TestAnOverloadedLockKeepsWorkingWithAStaleKeyAndASlowServer \
	internal/quorum/gate.go "a.timeForRound()" "a.RoundTrip()"
long=true mutate "quorum pace: the keeper does not queue" TestAHoldIsRestoredAlthoughStandbysCompeteForItsMember \
	internal/quorum/keeper.go "return busy != nil &&" "return false &&"
