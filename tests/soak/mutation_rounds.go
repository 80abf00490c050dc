package main

import (
	"slices"
	"time"
)

// A mutationRound is the short round that exposes the mutation of the same name in
// mutations.Soak. Only its workers are built with the bug. The mutation is caught if
// one of the named checks reports a violation.
type mutationRound struct {
	name     string
	round    round
	caughtBy []string // names of checks
	since    string   // the oldest Redis version on which it is a bug, if any
}

var mutationRounds = slices.Concat(libraryMutationRounds, graceMutationRounds, failoverMutationRounds)

var libraryMutationRounds = []mutationRound{
	{
		name: "release without an owner check",
		round: round{
			Load: map[string]int{"hot": 4, "stay": 4, "victim": 3}, CommandFaultRate: 30,
			Faults: []string{}, Duration: 10 * time.Second,
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "RESTORE replaces a held lock",
		// Acquires of a contended lock go through the advisory queue and never use
		// RESTORE.
		round: round{
			Load: map[string]int{"cold": 12}, NoCommandFaults: true, Faults: []string{},
			Duration: 10 * time.Second,
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "renewal without an owner check",
		round: round{
			Lossy: true, Load: map[string]int{"victim": 4},
			FirstWorkerLoad: map[string]int{"force": 2}, NoCommandFaults: true,
			Faults: []string{}, Duration: 12 * time.Second,
		},
		caughtBy: []string{checkBound},
	}, {
		name: "duplicates change the hold count",
		round: round{
			Load: map[string]int{"reenter": 4}, CommandFaultRate: 30, Faults: []string{},
			Duration: 12 * time.Second,
		},
		caughtBy: []string{checkOverlap, checkLoss}, // the early release shows as either
	}, {
		name: "an owner is reused after an unknown outcome",
		round: round{
			Load:             map[string]int{"reenter": 3, "stay": 4, "victim": 3},
			CommandFaultRate: 60, Faults: []string{}, Duration: 14 * time.Second,
		},
		caughtBy: []string{checkOverlap, checkLoss}, // the wrong release shows as either
	}, {
		name: "no rollback",
		round: round{
			Load: map[string]int{"cancel": 6}, CommandFaultRate: 6, Faults: []string{},
			Duration: 12 * time.Second,
		},
		caughtBy: []string{checkStall},
	}, {
		name: "resubscribing wakes no waiter",
		round: round{
			Workers: 2, Load: map[string]int{"hot": 4, "patient": 4}, NoCommandFaults: true,
			Faults: []string{"CLIENT KILL pubsub"}, FaultInterval: 300 * time.Millisecond,
			Duration: 24 * time.Second, // a release must fall between two subscriptions
		},
		caughtBy: []string{checkStall},
	}, {
		name: "a half-open subscription goes unnoticed",
		round: round{
			Workers: 2, Load: map[string]int{"patient": 2}, NoCommandFaults: true,
			Faults: []string{"all subscriptions half-open"}, FaultInterval: 2 * time.Second,
			Once: true, Duration: 16 * time.Second,
		},
		caughtBy: []string{checkStall},
	}, {
		name: "the trust window starts at the reply",
		round: round{
			Load: map[string]int{"hot": 2, "stay": 4}, CommandFaultRate: 40,
			Faults: []string{}, Duration: 10 * time.Second,
		},
		caughtBy: []string{checkWindow, checkOverlap},
	}, {
		name:     "releases are not repeated after a failover",
		round:    plannedRound.withDuration(24 * time.Second),
		caughtBy: []string{checkStall},
	}, {
		name: "no persistence, and kill -9",
		round: round{
			NoPersistence: true, Grace: noGrace, Load: map[string]int{"hot": 4, "keep": 2},
			NoCommandFaults: true, Faults: []string{"kill -9"},
			FaultInterval: 700 * time.Millisecond,
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "a dead waiter stays at the head of the fair queue",
		round: round{
			Killable: 1, Load: map[string]int{"fair": 4}, NoCommandFaults: true,
			Faults: []string{"worker killed"}, FaultInterval: time.Second / 2,
			NoReplacement: true, Duration: 14 * time.Second,
		}, // a single death, because each explains a stall
		caughtBy: []string{checkStall},
	}, {
		name: "fencing tokens are a plain counter",
		round: round{
			Load: map[string]int{"fenced": 1}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkToken},
	}, {
		name: "a transfer is accepted without an owner check",
		round: round{
			Load: map[string]int{"gift": 4}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "Unlock ignores the minimum hold time",
		round: round{
			Load: map[string]int{"tick": 10}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkMinHold},
	}, {
		name: "a leader uses the client's default lease",
		round: round{
			Workers: 2, Killable: 2, Load: map[string]int{"lead": 30},
			NoCommandFaults: true, Faults: []string{workerKilled},
			FaultInterval: 400 * time.Millisecond, Duration: 14 * time.Second,
		},
		caughtBy: []string{checkStall},
	}, {
		name: "a non-reentrant lock is reentered",
		round: round{
			Load: map[string]int{"fan": 2}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "releasing a read hold frees its owner's write hold",
		round: round{
			Load: map[string]int{"readers": 6}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "a reader has no separate lease",
		round: round{
			Load: map[string]int{"readers": 6}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "a writer ignores active readers",
		round: round{
			Load: map[string]int{"readers": 6}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "a renewal does not extend permits",
		round: round{
			Load: map[string]int{"seats": 6}, NoCommandFaults: true, Faults: []string{},
			Duration: 12 * time.Second,
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "permits with IDs are granted although too few are free",
		round: round{
			Load: map[string]int{"seats": 6}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkOverlap},
	}, {
		name: "a duplicate counts a latch down again",
		round: round{
			Load: map[string]int{"latches": 6}, CommandFaultRate: 30, Faults: []string{},
			Duration: 12 * time.Second,
		},
		caughtBy: []string{checkLatch},
	}, {
		name: "a latch opens without notifying its waiters",
		round: round{
			Load: map[string]int{"latches": 6}, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkStall},
	}, {
		name: "expired entries stay in the advisory queue",
		round: round{
			Workers: 2, Killable: 3, Load: queueLoad, NoCommandFaults: true,
			Faults: []string{waitersStopped}, FaultInterval: time.Second,
			Duration: 12 * time.Second,
		},
		caughtBy: []string{checkStall},
	}, {
		name: "the advisory queue notifies no waiter",
		round: round{
			Workers: 4, Load: queueLoad, NoCommandFaults: true, Faults: []string{},
		},
		caughtBy: []string{checkStall},
	}, {
		name: "a dead resting waiter keeps its long lease",
		round: round{
			Workers: 2, Killable: 3, Load: queueLoad, NoCommandFaults: true,
			Faults: []string{waitersKilled}, FaultInterval: 2 * time.Second,
			Duration: 12 * time.Second,
		},
		caughtBy: []string{checkStall},
	},
}

// graceMutationRounds show that the rounds "grace" and "handover" depend on the grace
// period and its rules.
var graceMutationRounds = []mutationRound{
	{
		name:     "no grace period by default",
		round:    graceRound("sentinel").withDuration(15 * time.Second),
		caughtBy: []string{checkOverlap},
	}, {
		name: "a grant is trusted during a grace period",
		round: round{
			Load: map[string]int{"hot": 4, "fair": 2}, NoCommandFaults: true,
			Faults: []string{"kill -9"}, FaultInterval: 2 * time.Second,
		},
		caughtBy: []string{checkWindow},
	}, {
		name:     "a missing hold outlasts the grace period",
		round:    graceRound("sentinel").withFaults(10*time.Second, restartedEmpty),
		caughtBy: []string{checkFinish},
	}, {
		name:     "a grace period ends early without a receipt",
		round:    graceRound("sentinel").withFaults(10*time.Second, restartedStale),
		caughtBy: []string{checkEarlyEnd},
	}, {
		name:     "a lossless failover ends an earlier grace period",
		round:    graceRound("sentinel").withFaults(10*time.Second, flushedAndHandedOver),
		caughtBy: []string{checkEarlyEnd},
	},
}

// failoverMutationRounds show that the failover rounds depend on the options, and on the
// details of their implementation.
var failoverMutationRounds = []mutationRound{
	{
		name:     "Sentinel without the options",
		round:    withoutOptions(focusedRound("sentinel", longHolds, partitioned, killedWhileCut, flushed)),
		caughtBy: []string{checkOverlap},
	}, {
		name:     "a cluster without the options",
		round:    withoutOptions(focusedRound("cluster", longHolds, partitioned, restartedEmpty)),
		caughtBy: []string{checkOverlap},
	}, {
		name:     "a quorum without the recovery delay",
		round:    withoutOptions(focusedRound("quorum", map[string]int{"redstay": 6}, quorumEmptied, quorumFlushed)),
		caughtBy: []string{checkOverlap},
	}, {
		name: "the witness writes nothing before WAIT",
		// A new connection has no earlier write that WAIT would cover.
		round: withoutDelay(focusedRound("sentinel", map[string]int{"extend": 100},
			killedWhileStalled, "all connections reset"), 200*time.Millisecond),
		caughtBy: []string{checkOverlap},
		since:    "7.2",
	}, {
		name:     "WAIT goes to any node of a cluster",
		round:    withoutDelay(focusedRound("cluster", map[string]int{"extend": 100}, killedWhileCut), 2*time.Second),
		caughtBy: []string{checkOverlap, checkWindow},
	}, {
		name: "no rollback after an error reply to WAIT",
		round: withoutDelay(focusedRound("sentinel",
			map[string]int{"hot": 4, "reenter": 2, "fenced": 2}, waitForbidden), 5*time.Second),
		caughtBy: []string{checkStall},
	}, {
		// Holders notice a failover within a second, so an overlap takes several of them.
		name:     "the marker has the run ID",
		round:    focusedRound("sentinel", longHolds, promotedAgain).withDuration(50 * time.Second),
		caughtBy: []string{checkOverlap},
	}, {
		name:     "the marker starts without replicas",
		round:    focusedRound("sentinel", longHolds, sidesChanged),
		caughtBy: []string{checkOverlap},
	},
}

// longHolds keeps many locks held at every moment.
var longHolds = map[string]int{"extend": 20, "keep": 10}

// focusedRound returns a short failover round with only this load and these faults.
func focusedRound(topology string, load map[string]int, faults ...string) round {
	r := failoverRound(topology, 20*time.Second)
	r.Load, r.Faults, r.NoCommandFaults, r.Killable, r.MinFaults, r.FaultInterval = load, faults, true, 0, 1, 3*time.Second
	r.Watchdog, r.Delay = 2*recoveryDelay, 2*recoveryDelay // holds outlast a slow failover
	return r
}

func withoutOptions(r round) round {
	r.Acks, r.Delay, r.Grace = 0, 0, noGrace
	return r
}

// withoutDelay leaves only WithReplicaAcks, whose faults the delay or the grace period
// would hide. That is safe while the only replica is the one that is promoted. Leases
// outlast a failover.
func withoutDelay(r round, interval time.Duration) round {
	r.Delay, r.Grace, r.Replicas, r.Watchdog, r.FaultInterval = 0, noGrace, 1, 8*time.Second, interval
	return r
}
