# The advisory queue.
mutate "expired entries stay in the advisory queue" TestDeadWaitersDelayOthersBriefly/frozen/plain \
	internal/advisory/queue.lua "if #expired == 0 then" "if true then"
mutate "only the head rests" 'TestALongWaitCostsOneRequestInFiveSeconds/plain' internal/advisory/queue.lua \
	"local resting = not anyFits and" "local resting = head == entry and not anyFits and"
mutate "every check writes" TestIdleStandbysShareRequestsAndRarelyWrite internal/advisory/queue.lua \
	"renewBelow = 7000" "renewBelow = 17000"
mutate "no roll call" 'TestDeadWaitersDelayOthersBriefly/frozen/plain' internal/advisory/queue.lua "offer(waiter, false)" ""
mutate "every offer has a receiver" TestDeadWaitersInAMovingQueue internal/advisory/queue.lua "receivers > 0 or" "true or"
mutate "only the head watches the lease" TestARestingWaiterNoticesWhatAFrozenHeadMisses internal/advisory/queue.lua \
	"if head == entry or resting then" "if head == entry then"
mutate "an inherited entry keeps its place" TestAnInheritedEntryMovesToItsCallersPlace \
	internal/engine/wait_advisory.go "w.a.untilLate(waited) > waited" "waited < 0"
mutate "a leftover entry keeps its subscriber" TestAnEntryThatCannotBeRemovedDelaysOthersBriefly \
	internal/engine/wait_advisory.go "h.own.CloseNow()" "h.own.Close()"
long=true mutate "an entry asks older clients for a grant" 'TestOlderVersionsShareLocks/3f67a09_comes_first/no_grant' \
	internal/advisory/tracker.go '+ "/" + strconv.FormatUint' '+ "/0" + strconv.FormatUint'

# Admission and local handoff.
mutate "admission ignores the free permits" TestOnlyTheCallersThatFitAreAdmitted \
	internal/engine/wait_local.go "free -= int64(demand)" "free -= 0"
mutate "a head is never late before the first busy reply" TestAnOverloadedSemaphoreThatIsNeverBusy \
	internal/engine/wait_local.go "State == nil && !w.waited" "State == nil"
mutate "admission ignores the advisory queue" TestAdmissionLeavesThePermitsOfEarlierWaiters \
	internal/engine/wait_local.go "free >= status.Reserved" "free >= 0"
mutate "all requests of a client share one lane" TestAReservationDoesNotDeadlockADependentRequest \
	internal/waitline/waitline.go "q.waiters.Back().demand > r.Demand" "false"
mutate "a handoff restarts the handoff window" TestHandoffsDoNotExtendTheHandoffWindow internal/holding/handoff.go \
	"= o.trustedUntil, o.handoffUntil" "= o.trustedUntil, now.Add(HandoffWindow)"

# Overload.
mutate "a head attempts although its wait is about to end" TestAStreamOfLimitedWaitsRecovers \
	internal/engine/wait_local.go "if w.timeliness == gaveWay {" "if false {"
mutate "no caller inherits a place" TestACallerNearTheEndOfItsWaitInherits \
	internal/engine/wait_advisory.go "w.a.untilLate(waited) > waited" "waited >= 0"
mutate "a last attempt stays in the advisory queue" TestHeavyOverloadKeepsTheThroughput/many \
	internal/advisory/queue.lua "(ARGV[8] ~= '1' or" "(true or"
mutate "a last attempt stays in the fair queue" TestHeavyOverloadKeepsTheThroughput/fair \
	fairlock/last_attempt.lua "reply[5] <= 1" "true"
mutate "a waiter that is alone gives way" TestALateWaiterThatIsAloneKeepsWaiting/fair \
	fairlock/last_attempt.lua "reply[5] <= 1" "false"
mutate "a last attempt releases the lock that it has acquired" TestARepeatedLastAttemptKeepsExclusion/fair \
	fairlock/last_attempt.lua "if reply[1] ~= 0 or" "if reply[1] == 1 then run('fairlock.release', KEYS, K, ARGV, A) end if reply[1] ~= 0 or"
mutate "a stall counts as many round trips" TestRoundTripIgnoresAStall \
	internal/script/latency.go "if !sent.Before(l.sampledAt) {" "if true {"
mutate "every request size gets a lane" TestManyRequestSizesShareFewQueueEntries/semaphore \
	internal/waitline/waitline.go "orderedLanes = 16" "orderedLanes = 1000"
mutate "an overtaking rollback pauses" TestARollbackThatOvertookItsAcquireIsRepeatedImmediately \
	internal/holding/rollback.go "u.inFlight == 0 && sent.Before(u.lastReturn)" "false"
mutate "a rollback offers no turn" TestARollbackPassesTheTurnOn \
	internal/holding/rollback.go "o.offerTurn(o.finalOp(publish), publish)" "o.finalOp(publish)"
mutate "a failover restores a waiter that gave way" TestSwitchoverRemovesTheEntryOfAFairWaiterThatGaveWay \
	internal/engine/wait_fair.go "w.a.lock.resource.RememberRelease(w.o.ID)" ""
mutate "idle checks delay the others" TestIdleChecksDoNotDelayThoseOfAMovingQueue \
	internal/script/sender.go "p = p.idleUpkeep()" "p = p.upkeep()"
mutate "upkeep shares the main queue" TestOtherOperationsOvertakeABacklogOfUpkeep \
	internal/script/sender.go "p = p.upkeep()" "_ = p.upkeep()"
mutate "renewals do not yield" TestAnAcquireOvertakesABacklogOfRenewals \
	watchdog/call.go "if op.IsRenewal() && !a.isRetry {" "if false {"
mutate "renewals occupy all workers" TestAnAcquireOvertakesABacklogOfRenewals \
	internal/script/workers.go "maxYieldingCost = 3 * maxOps" "maxYieldingCost = 100 * maxOps"
mutate "renewals yield until the hold is lost" TestRenewalsUseAllWorkersOfADistantServer \
	watchdog/round.go "yieldDivisor = 8" "yieldDivisor = 1"
mutate "renewals take every batch of a small pool" TestYieldingCallsAlternateWithOthers \
	internal/script/workers.go "p.lastYielding || " ""
mutate "verifications do not yield" TestAnAcquireOvertakesTheVerificationsAfterAReconnect \
	internal/presence/force_unlock.go "maxYield := verifyMaxYield" "maxYield := 0 * verifyMaxYield"
mutate "verifications outpace the server" TestAnAcquireOvertakesTheVerificationsAfterAReconnect \
	internal/presence/force_unlock.go "if !call.OnSchedule(0) {" "if true {"
mutate "duplicates are free" TestCallersSendASaturatedServerFewDuplicates \
	internal/backend/exec.go "case ops[0].IsRenewal()," "case true,"
mutate "a check that times out causes an attempt" TestACheckThatTimesOutCausesNoAttempt \
	internal/engine/wait_advisory.go "reply.Err != nil && backend.IsNoReply(reply.Err)" "false"

# Deadlock detection.
long=true mutate "a cycle is not confirmed" TestAStaleReportYieldsNoVictim internal/waitgraph/confirm.go \
	"&& s.proves(cycle)" ""
mutate "a restarted client reuses its owner IDs" TestStaleCyclesHaveNoVictim/restarted client.go \
	"rand.Uint64N(1 << 52)" "rand.Uint64N(1)"
long=true mutate "every call in a cycle is a victim" TestADeadlockHasOneVictim internal/waitgraph/graph.go \
	"spared := map[*node]bool{}" "spared := map[*node]bool{}; for _, n := range g.nodes { spared[n] = true }"
long=true mutate "a call waits for a lock that it reenters" TestWaitsWithoutACycleHaveNoVictim internal/presence/calls.go \
	"if !held.sides[need] && " "if "

# Retry policies in a local wait queue.
mutate "a follower's retry policy does not run" TestEachQueuedCallEndsWithItsOwnRetryPolicy internal/engine/wait_local.go \
	"w.entry.ShareFailure(explained)" "_ = explained"
mutate "a follower's retry policy counts unrecognized errors" TestAnUnrecognizedErrorDoesNotCountForQueuedCalls \
	internal/engine/wait_local.go " && !script.IsUnrecognized(err) {" " {"
mutate "a follower's retry policy is never restarted" TestAReplyRestartsTheRetryPoliciesOfQueuedCalls \
	internal/engine/wait_follower.go "if recovered {" "if false && recovered {"
mutate "a follower's retry policy skips a pause at its promotion" TestImpatientCallsDoNotShortenAnotherCallsRetryPolicy \
	internal/backend/retry.go "s.pauseEnd); rest > 0 {" "s.pauseEnd); false {"
mutate "a multi lock continues after a follower's retry policy stops" TestQueuedCallsRunTheirRetryPoliciesWithoutRequests \
	multilock/wait.go " && !errors.Is(err, locking.ErrUnavailable):" ":"

mutate "overload: a canceled attempt is not recorded" TestWastedTurnsAreRecognized \
	internal/engine/wait_local.go "w.cutShort = true" ""
mutate "overload: interrupted work is not recorded" TestAnOverloadedLockCompletesAsManyRequestsAsPolling \
	internal/engine/wait_local.go "w.watchWork(h)" "_ = h"
mutate "overload: a member's turn is not recorded" TestAnOverloadedLockCompletesAsManyRequestsAsPolling \
	internal/holding/lifecycle.go "earlier(h, cause)" ""
mutate "overload: a hold that ends at the deadline counts as completed" TestWastedTurnsAreRecognized \
	internal/engine/wait_order.go "t.waited/64" "0"
long=true mutate "overload: completed turns earn no credit" TestAWorkerPoolHasAsFewTimeouts \
	internal/waitline/order.go "o.credit++" ""
mutate "overload: routine cancellations count as timeouts" TestOnlyWastedTurnsStartTheRule \
	internal/waitline/overload.go "o.cancellations != areRoutine" "true"
mutate "overload: a context that limits only the wait changes the order" TestCallersStayInOrderUnlessRequestsTimeOut \
	internal/engine/wait_order.go "t.worked <= minWork" "false"
mutate "overload: a patient caller stays at risk" TestPatientCallersAreServedWhileRequestsTimeOut \
	internal/waitline/order.go " && !q.overload.isOutlived(age)" ""
mutate "overload: a timeout in the queue starts the rule" TestAWorkerPoolRecoversFromTimeouts \
	internal/waitline/order.go "q.overload.expect(w.age())" "q.overload.expect(w.age()); q.overload.renew(time.Now())"
mutate "a multi lock restarts its retry policy as the head" TestAMultiLockContinuesItsRetryPolicyAsTheHead \
	internal/engine/wait_follower.go "*w.followerRetry, nil" "*w.followerRetry, w.a.batch"

mutate "leases: an iteration reads all leases under the mutex" TestAllReadsABoundedNumberOfLeasesAhead \
	watchdog/leases.go "var step [stepSize]Lease" "step := make([]Lease, w.Len())"
mutate "leases: an iteration ends after one step" TestAllVisitsEachRemainingLeaseOnce \
	watchdog/leases.go "n == stepSize; {" "n == stepSize; n = 0 {"
mutate "leases: an expired lease stays in the list" TestExpiredLeasesAndAbandonedIterations \
	watchdog/round.go "w.remove(e)" "w.heap.remove(e)"
mutate "leases: a growing heap is copied" TestTheHeapGrowsWithoutCopying watchdog/heap.go \
	"h.size++" "h.size++; page := *h.pages[0]; h.pages[0] = &page"
