# The bound on advisory queues.

mutate "bound: queues in a backlog" TestQueuesReturnAfterABacklog internal/advisory/bound.go \
	'len(b.delayed) == BacklogNames' 'len(b.delayed) > BacklogNames'
mutate "bound: a hot lock is a backlog" TestABacklogNeedsRecentDelaysAtManyLocks internal/advisory/bound.go \
	'r.key == key' false
mutate "bound: distance is a delay" TestADistantRedisKeepsItsQueues internal/script/latency.go \
	'distance = samples[0]' ''
mutate "bound: every standby starts a queue" TestAMassTakeoverIsCheapTwiceInARow internal/advisory/ops.go \
	'acquire, "join", w' 'acquire, "acquire", w'
mutate "bound: idle standbys keep their entries" TestIdleStandbysShareRequestsAndRarelyWrite internal/engine/wait_advisory.go \
	'w.leaveIfIdle(lock.RetryAfter)' ''
mutate "bound: a takeover is a backlog" TestOnlyNewHeadsAndRepeatedLosersAreActive internal/advisory/bound.go \
	'!s.wasIdle && ' ''
mutate "bound: no queues on a server that has caught up" TestAStallOfAnIdleRedisHardlyAffectsWaiters internal/engine/wait_bound.go \
	'return delay > advisory.MinDelay' 'return delay < time.Hour'
mutate "bound: a standby loses every race" TestAStandbyThatKeepsLosingGetsASlotHoweverLongTheHolds internal/advisory/bound.go \
	'inUse, limit = &b.losersSlots, maxSlotsForLosers' ''
mutate "bound: a standby ignores a free lock" TestStandbysNoticeLocksThatAreFreedWithoutAMessage internal/advisory/lease.lua \
	"redis.call('PTTL', KEYS[1])" 30000
long=true mutate "bound: refusals are not recorded" TestAServiceRecoversFromABacklog internal/engine/wait_bound.go \
	'Key, delay)' 'Key, 0*delay)'
mutate "bound: a large multi lock heeds a backlog" TestALargeMultiLockQueuesInABacklog internal/engine/wait_policy.go \
	'a.members < ' '0 < '
mutate "bound: a quorum member heeds a backlog while others are kept" TestAMultiLockThatKeepsAMemberQueues internal/quorum/gate.go \
	', KeepsOthers: a.KeepsOthers' ''
mutate "bound: the lease check fails" TestSharedConformance//standbys internal/advisory/lease.lua \
	"'PTTL'" "'GET'"
mutate "bound: a standby outlasts its check" TestStandbysResumeTheirChecks internal/engine/wait_bound.go \
	'min(lease, advisory.RestLease)' lease
mutate "bound: no window" TestABacklogLimitsRepeatedAttempts internal/engine/wait_bound.go \
	'limit <= 0' 'limit <= time.Hour'
mutate "bound: a refusal keeps its place in the window" TestABacklogLimitsRepeatedAttempts internal/engine/wait_bound.go \
	'<-w.window' ''
mutate "bound: the window delays without a limit" TestAFullWindowDelays internal/engine/wait_bound.go \
	'Add(backend.FallbackPollInterval)' 'Add(100 * backend.FallbackPollInterval)'
mutate "bound: the window delays a last attempt" TestFirstAndLastAttemptsPass internal/engine/wait_bound.go \
	'a.untilLate(w.entry.Waited())' never
mutate "bound: the window delays a first attempt" TestFirstAndLastAttemptsPass internal/engine/wait_bound.go \
	'= a.refusedAt,' '= time.Now(),'
mutate "bound: a refused multi lock delays its follower's first attempt" TestACallBehindARefusedMultiLock internal/engine/wait_bound.go \
	'a.refusedAt, w.shared()' 'a.refusedAt, nil'
long=true mutate "bound: jitter fills the window" TestJitterRarelyDelays internal/script/latency.go \
	'samples[1]-2*distance' 'time.Second'
mutate "bound: a new distance is never learned" TestANewDistanceWithJitter internal/script/latency.go \
	'= 8 * time.Second,' '= time.Hour,'
mutate "bound: a steady overload is a distance" TestALastingDelay internal/script/latency.go \
	'min(2*l.low, maxDistance)' '2*l.low'
mutate "bound: a varying delay is a distance" TestALastingDelay internal/script/latency.go \
	'min(2*l.low, maxDistance)' maxDistance
mutate "bound: a distance is kept at once" TestALastingDelay internal/script/latency.go \
	'>= 2*steadyFor' '>= steadyFor'
mutate "bound: a stall erases a distance" TestALastingDelay internal/script/latency.go \
	'>= 2*steadyFor' '>= time.Hour'
mutate "bound: a wait for a connection is a delay" TestAWaitForAConnectionIsNoBacklog internal/script/latency.go \
	'took - unsent' took
mutate "bound: losers use the slots of new standbys" TestIdleLosersLeaveTheSlots internal/advisory/bound.go \
	'&b.losersSlots' '&b.slots'
mutate "bound: a writer without an entry leaves a long mark" TestAWriterWithoutAnEntry internal/engine/readwrite.go \
	'w.getsEntry()' 'w.ticket() != nil'
