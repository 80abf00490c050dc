package main

import "time"

// failoverControls show that the failover rounds depend on the options, and on the details
// of their implementation.
var failoverControls = []control{
	{
		name:   "Sentinel without the options",
		round:  withoutOptions(focused("sentinel", longHolds, partitioned, killedWhileCut, flushed)),
		caught: []string{checkOverlap},
	}, {
		name:   "a cluster without the options",
		round:  withoutOptions(focused("cluster", longHolds, partitioned, restartedEmpty)),
		caught: []string{checkOverlap},
	}, {
		name:   "a quorum without the recovery delay",
		round:  withoutOptions(focused("quorum", map[string]int{"redstay": 6}, quorumEmptied, quorumFlushed)),
		caught: []string{checkOverlap},
	}, {
		name: "the witness writes nothing before WAIT",
		// A new connection has no earlier write that WAIT would cover.
		round:  withoutDelay(focused("sentinel", map[string]int{"extend": 100}, killedWhileStalled, "all connections reset"), 200*time.Millisecond),
		caught: []string{checkOverlap},
		since:  "7.2",
	}, {
		name:   "WAIT goes to any node of a cluster",
		round:  withoutDelay(focused("cluster", map[string]int{"extend": 100}, killedWhileCut), 2*time.Second),
		caught: []string{checkOverlap, checkWindow},
	}, {
		name:   "no rollback after an error reply to WAIT",
		round:  withoutDelay(focused("sentinel", map[string]int{"hot": 4, "reenter": 2, "fenced": 2}, waitForbidden), 5*time.Second),
		caught: []string{checkStall},
	}, {
		name:   "the marker has the run ID",
		round:  focused("sentinel", longHolds, promotedAgain),
		caught: []string{checkOverlap},
	}, {
		name:   "the marker starts without replicas",
		round:  focused("sentinel", longHolds, sidesChanged),
		caught: []string{checkOverlap},
	},
}

// longHolds keeps many locks held at every moment.
var longHolds = map[string]int{"extend": 20, "keep": 10}

// focused returns a short failover round with only this load and these faults.
func focused(topology string, load map[string]int, faults ...string) round {
	r := failoverRound(topology, 20*time.Second)
	r.Load, r.Faults, r.Gentle, r.Mortals, r.Least, r.Pace = load, faults, true, 0, 1, 3*time.Second
	r.Watchdog, r.Delay = 2*recoveryDelay, 2*recoveryDelay // holds outlast a slow failover
	return r
}

func withoutOptions(r round) round {
	r.Acks, r.Delay = 0, 0
	return r
}

// withoutDelay leaves only WithReplicaAcks, whose faults the delay would hide. That is safe
// while the only replica is the one that is promoted. Leases outlast a failover.
func withoutDelay(r round, pace time.Duration) round {
	r.Delay, r.Replicas, r.Watchdog, r.Pace = 0, 1, 8*time.Second, pace
	return r
}
