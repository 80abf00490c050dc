package main

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// The loads of the rounds: goroutines of each worker by workload.
var (
	mixed = map[string]int{"hot": 6, "cold": 4, "reenter": 3, "storm": 2, "cancel": 1, "stay": 2, "patient": 2, "keep": 1, "fair": 2, "multi": 2,
		"fenced": 2, "gift": 2, "tick": 2, "lead": 1, "fan": 1, "readers": 4, "seats": 3, "latches": 3}
	uses   = map[string]int{"tick": 30, "lead": 30, "gift": 2, "fenced": 2, "fan": 1}
	lossy  = map[string]int{"hot": 4, "cold": 1, "victim": 3, "keep": 2, "fenced": 1, "readers": 3}
	quorum = map[string]int{"red": 4, "both": 2}
	queued = map[string]int{"queue": len(queuedLocks)}
	// guardedLoad omits latches, which a data loss opens, and leases beyond the recovery delay.
	guardedLoad = map[string]int{"hot": 3, "cold": 2, "reenter": 1, "cancel": 1, "stay": 1, "keep": 3, "extend": 3, "fair": 2, "multi": 1,
		"fenced": 1, "gift": 2, "tick": 1, "lead": 1, "readers": 3, "seats": 2, "permits": 1}
)

// plannedRound has leases that are much longer than the stall that a failover excuses.
var plannedRound = round{Name: "planned", Topology: "sentinel", Lossy: true, Planned: true, Gentle: true, Watchdog: 15 * time.Second, Workers: 3,
	Load: map[string]int{"hot": 4, "fair": 2, "multi": 1, "fenced": 1, "readers": 3, "seats": 2}, Duration: 20 * time.Second, Pace: time.Second}

func (r round) lasting(d time.Duration) round {
	r.Duration = d
	return r
}

// recoveryDelay is also the longest lease in a failover round, so there is no slack.
const recoveryDelay = 2 * time.Second

// failoverRound returns a round with both options. One acknowledgement and the primary are
// a majority of a shard's three nodes.
func failoverRound(topology string, d time.Duration) round {
	return round{Name: "failover-" + topology, Topology: topology, Failover: true, Replicas: 2, Acks: 1, Delay: recoveryDelay, Watchdog: recoveryDelay,
		Workers: 3, Mortals: 1, Load: guardedLoad, Duration: d, Pace: time.Second}
}

// failoverPlan is one cycle of failover rounds. The servers of a quorum have no replicas, so
// its clients use only the delay.
func failoverPlan(s settings, cycle int) []round {
	d := 2 * time.Minute
	if s.short {
		d = 40 * time.Second
	}
	rounds := []round{failoverRound("sentinel", d), failoverRound("cluster", d)}
	if cycle%2 == 0 {
		r := failoverRound("quorum", d/2)
		r.Replicas, r.Acks, r.Workers, r.Load = 0, 0, 2, map[string]int{"red": 3, "both": 1, "redstay": 3}
		rounds = append(rounds, r)
	}
	return rounds
}

// plan is one cycle of rounds: each topology with each class of faults. The longest
// comes first, as several run side by side. A long run has each twice as long, and now
// and then a round with 100,000 locks that are held.
func plan(s settings, cycle int) []round {
	rounds := []round{
		plannedRound,
		{Name: "standalone", Topology: "standalone", Workers: 3, Mortals: 1, Load: mixed, Duration: 30 * time.Second, Pace: 350 * time.Millisecond},
		{Name: "sentinel", Topology: "sentinel", Workers: 3, Mortals: 1, Load: mixed, Duration: 28 * time.Second, Pace: 300 * time.Millisecond},
		{Name: "cluster", Topology: "cluster", Workers: 3, Mortals: 1, Load: mixed, Duration: 24 * time.Second, Pace: 450 * time.Millisecond},
		{Name: "queue", Topology: []string{"standalone", "cluster"}[cycle%2], Gentle: true, Workers: 2, Mortals: 4, Load: queued,
			Duration: 24 * time.Second, Pace: 1800 * time.Millisecond},
		{Name: "quorum", Topology: "quorum", Workers: 3, Mortals: 1, Load: quorum, Duration: 24 * time.Second, Pace: 400 * time.Millisecond},
		{Name: "uses", Topology: "standalone", Gentle: true, Workers: 2, Mortals: 2, Load: uses, Faults: []string{killed}, Duration: 16 * time.Second, Pace: 400 * time.Millisecond},
		{Name: "lossy-sentinel", Topology: "sentinel", Lossy: true, Gentle: true, Workers: 3, Load: lossy, Duration: 16 * time.Second, Pace: 700 * time.Millisecond},
		{Name: "restore", Topology: "standalone", Workers: 2, Mortals: 2, Load: map[string]int{"free": 8}, Duration: 12 * time.Second, Pace: 500 * time.Millisecond},
		{Name: "lossy-cluster", Topology: "cluster", Lossy: true, Gentle: true, Workers: 3, Load: lossy, Duration: 11 * time.Second, Pace: 700 * time.Millisecond},
		{Name: "lossy-standalone", Topology: "standalone", Lossy: true, Forgetful: true, Gentle: true, Workers: 3, Load: lossy,
			OwnLoad: map[string]int{"force": 1}, Duration: 10 * time.Second, Pace: 600 * time.Millisecond},
	}
	if !s.short && cycle%4 == 0 {
		rounds = append(rounds, round{Name: "held", Topology: "standalone", Gentle: true, Workers: 1, Load: map[string]int{"held": 100},
			Watchdog: 30 * time.Second, Faults: []string{"CLIENT KILL normal", "SCRIPT FLUSH", "SIGSTOP"}, Duration: 40 * time.Second, Pace: 2 * time.Second})
	}
	for i := range rounds {
		if s.short {
			rounds[i].Least = leastOften
		} else {
			rounds[i].Duration *= 2
		}
	}
	if s.failover {
		rounds = nil
	}
	if s.failover || s.short {
		rounds = append(failoverPlan(s, cycle), rounds...)
	}
	for i := range rounds {
		rounds[i].Name = fmt.Sprintf("%02d-%s", cycle, rounds[i].Name)
		rounds[i].Seed = s.seed + uint64(cycle)
	}
	return rounds
}

// leastOften is how often each kind of fault has to happen in a run.
const leastOften = 3

// floors make a run that shows too little invalid.
func (r *report) floors(s settings) {
	floor := func(what string, got, least int) {
		if got < least {
			r.Invalid = append(r.Invalid, fmt.Sprintf("%d %s, at least %d are needed", got, what, least))
		}
	}
	if s.failover || s.short {
		r.failoverFloors(s, floor)
	}
	if s.failover {
		return
	}
	f := r.Total
	if s.short {
		floor("acquisitions", f.Acquired, 15_000)
		floor("faults", f.AllFaults, 300)
	} else {
		floor("acquisitions a minute", int(float64(f.Acquired)/f.Seconds*60), 20_000)
	}
	for _, what := range everyKind() {
		floor("faults of the kind "+what, f.Faults[what], leastOften)
	}
	floor("failovers", f.Faults["Sentinel failover"]+f.Faults["cluster failover"]+f.Faults["master killed"]+f.Faults["cluster master killed"], 2)
	for _, what := range append(slices.Sorted(maps.Values(waiterTypes)), restingWaiter) {
		floor("killed waiters in a queue of the type "+what, f.QueuedKilled[what], 1)
		floor("stopped waiters in a queue of the type "+what, f.QueuedStopped[what], 1)
	}
	floor("waiters of one queue killed or stopped together", f.QueuedTogether, 2)
	floor("queued attempts from further lanes", f.LaneAttempts, 10)
	floor("slot moves", f.Faults["slot move"], 10)
	floor("histories that porcupine decided", f.Histories-f.Undecided, 10)
}

// failoverFloors are the floors of the rounds with both options.
func (r *report) failoverFloors(s settings, floor func(what string, got, least int)) {
	f := r.Failover
	minutes := f.Seconds / 60
	floor("acquisitions with both options", f.Acquired, int(500*minutes))
	floor("data losses after which grants resumed", f.Resumed, max(1, int(minutes)))
	floor("replies that were not confirmed", f.Unconfirmed, 1)
	floor("rounds that did not end early", r.Total.Rounds-len(r.Stuck), r.Total.Rounds*9/10)
	if s.short {
		return
	}
	floor("holds that a data loss ended early", f.Forgotten, 1)
	for _, fault := range failoverDeck("cluster") {
		floor("faults of the kind "+fault.name, f.Faults[fault.name], int(minutes/10))
	}
}

// everyKind are the names of all faults.
func everyKind() (kinds []string) {
	for _, deck := range [][]fault{
		linkFaults, workerFaults, waiterFaults, serverFaults, sentinelFaults, clusterFaults, quorumFaults, lossyServerFaults, lossySentinelFaults, lossyClusterFaults,
		plannedFaults,
	} {
		for _, f := range deck {
			kinds = append(kinds, f.name)
		}
	}
	for _, list := range chances(false, 1) {
		for _, c := range list {
			kinds = append(kinds, c.Decision.String())
		}
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}
