# The bound on advisory queues.

mutate "bound: queues in a backlog" TestQueuesReturnAfterABacklog internal/advisory/bound.go \
	'b.backlogUntil.Store(&until)' '_ = until'
mutate "bound: no pause" TestABacklogNeedsRecentDelaysAtManyLocks internal/advisory/bound.go \
	'half + rand.N(half)' '0 * rand.N(half)'
mutate "bound: pauses can be very short" TestAPauseLastsAtLeastHalf internal/advisory/bound.go \
	'half + rand.N(half)' 'rand.N(2 * half)'
mutate "bound: a hot lock is a backlog" TestABacklogNeedsRecentDelaysAtManyLocks internal/advisory/bound.go \
	'r.key == key || ' ''
mutate "bound: distance is a delay" TestADistantRedisKeepsItsQueues internal/script/latency.go \
	'return 2 * samples[0]' ''
mutate "bound: a slow client bypasses the queue" TestAClientWithABacklogJoinsTheQueueOfOthers internal/engine/wait_bound.go \
	'> advisory.SevereDelay' '> advisory.MinDelay'
mutate "bound: a pause after a single stall" TestAStallOfAnIdleRedisHardlyAffectsWaiters internal/engine/wait_bound.go \
	'Pause(lasting,' 'Pause(max(delay, lasting),'
mutate "bound: every standby starts a queue" TestAMassTakeoverIsCheapTwiceInARow internal/advisory/ops.go \
	'acquire, "join", w' 'acquire, "acquire", w'
mutate "bound: idle standbys keep their entries" TestIdleStandbysShareRequestsAndRarelyWrite internal/engine/wait_advisory.go \
	'w.leaveIfIdle(lock.RetryAfter)' ''
mutate "bound: a takeover is a backlog" TestOnlyNewHeadsAndRepeatedLosersAreActive internal/advisory/bound.go \
	'!s.wasIdle && ' ''
mutate "bound: no queues on a server that has caught up" TestAStallOfAnIdleRedisHardlyAffectsWaiters internal/engine/wait_bound.go \
	'a.backend.Sender.RecentDelay(a.lock.resource.Key)' time.Second
mutate "bound: a standby loses every race" TestAStandbyThatKeepsLosingGetsASlotHoweverLongTheHolds internal/advisory/bound.go \
	'limit = maxSlotsForLosers' ''
mutate "bound: a standby ignores a free lock" TestStandbysNoticeLocksThatAreFreedWithoutAMessage internal/advisory/lease.lua \
	"redis.call('PTTL', KEYS[1])" 30000
long=true mutate "bound: refusals are not recorded" TestAServiceRecoversFromABacklog internal/engine/wait_bound.go \
	'RecordRefusal(key, delay)' 'RecordRefusal(key, 0*delay)'
mutate "bound: long waits pause as briefly as short ones" TestLongWaitsPause internal/advisory/bound.go \
	'max(waitLeft, shortWait)' shortWait
mutate "bound: long waits pause without a limit" TestLongWaitsPause internal/advisory/bound.go \
	'waitLeft), RestInterval)' 'waitLeft))'
mutate "bound: a large multi lock pauses" TestALargeMultiLockQueuesInABacklog internal/engine/wait_policy.go \
	'a.members < advisory.BacklogNames && ' ''
mutate "bound: a quorum member pauses while others are kept" TestAMultiLockThatKeepsAMemberQueues internal/quorum/gate.go \
	', KeepsOthers: a.KeepsOthers' ''
mutate "bound: the lease check fails" TestSharedConformance//standbys internal/advisory/lease.lua \
	"'PTTL'" "'GET'"
mutate "bound: a short wait sits out the head's pause" TestAShortWaitAfterABacklog internal/waitline/waitline.go \
	'q.notifyUrgent(r.Deadline)' ''
mutate "bound: every new caller ends a pause" TestOnlyAnEarlierDeadlineIsUrgent internal/waitline/urgency.go \
	' && deadline.Before(q.urgent.before)' ''
mutate "bound: a standby outlasts its check" TestStandbysResumeTheirChecks internal/engine/wait_bound.go \
	'min(lease, advisory.RestLease)' lease
