package main

import (
	"fmt"
	"slices"
	"time"
)

// The loads of the rounds: the number of callers in each worker, by workload.
var (
	mixedLoad = map[string]int{
		"hot": 6, "cold": 4, "reenter": 3, "storm": 2, "cancel": 1, "stay": 2,
		"patient": 2, "keep": 1, "fair": 2, "multi": 2, "fenced": 2, "gift": 2,
		"tick": 2, "lead": 1, "fan": 1, "readers": 4, "seats": 3, "latches": 3,
	}
	patternLoad = map[string]int{"tick": 30, "lead": 30, "gift": 2, "fenced": 2, "fan": 1}
	lossyLoad   = map[string]int{
		"hot": 4, "cold": 1, "victim": 3, "keep": 2, "fenced": 1, "readers": 3,
	}
	quorumLoad = map[string]int{"red": 4, "both": 2}
	queueLoad  = map[string]int{"queue": len(queuedLocks)}
	// failoverLoad omits latches, which a data loss opens, and leases beyond the recovery
	// delay.
	failoverLoad = map[string]int{
		"hot": 3, "cold": 2, "reenter": 1, "cancel": 1, "stay": 1, "keep": 3,
		"extend": 3, "fair": 2, "multi": 1, "fenced": 1, "gift": 2, "tick": 1,
		"lead": 1, "readers": 3, "seats": 2, "permits": 1,
	}
)

// plannedRound has leases that are much longer than the stall that a failover excuses. Its
// failovers are far enough apart that their excuses do not cover the whole round.
var plannedRound = round{
	Name: "planned", Topology: "sentinel", Lossy: true, Planned: true, Grace: briefGrace,
	NoCommandFaults: true, Watchdog: 15 * time.Second, Workers: 3,
	Load:     map[string]int{"hot": 4, "fair": 2, "multi": 1, "fenced": 1, "readers": 3, "seats": 2},
	Duration: 30 * time.Second, FaultInterval: 5 * time.Second,
}

// hostRound returns a round whose only fault is one of hostFaults. In each worker, the
// given number of callers let their leases expire.
func hostRound(name, fault string, expiring int) round {
	return round{
		Name: name, Topology: "standalone", Host: true, Faults: []string{fault},
		NoCommandFaults: true, Workers: 2, Duration: 16 * time.Second,
		FaultInterval: 400 * time.Millisecond,
		Load: map[string]int{
			"lapse": expiring, "keep": 4, "hot": 3, "cold": 2, "reenter": 1, "fair": 1,
			"multi": 1, "fenced": 1, "lead": 1, "readers": 2, "seats": 2, "permits": 1,
		},
	}
}

func (r round) withDuration(d time.Duration) round {
	r.Duration = d
	return r
}

// recoveryDelay is also the longest lease in a failover round, so there is no slack.
const recoveryDelay = 2 * time.Second

// failoverRound returns a round with both options. One acknowledgement and the primary
// are a majority of a shard's three nodes.
func failoverRound(topology string, d time.Duration) round {
	return round{
		Name: "failover-" + topology, Topology: topology, Failover: true, Replicas: 2,
		Acks: 1, Delay: recoveryDelay, Watchdog: recoveryDelay, Workers: 3, Killable: 1,
		Load: failoverLoad, Duration: d, FaultInterval: time.Second,
	}
}

// graceRound returns a failover round with default options. Its leases outlast the grace
// period, so holders have to notice a loss. It has no faults of links or workers, because
// the grace period protects only holders that reach the new master in time, and only from
// clients that have evidence of the loss.
func graceRound(topology string) round {
	return round{
		Name: "grace", Topology: topology, Failover: true, Watchdog: 2 * defaultGrace, Workers: 3,
		Load: failoverLoad, NoCommandFaults: true, Duration: 30 * time.Second,
		Faults:        []string{restartedEmpty, restartedStale, killedWhileCut, flushed},
		FaultInterval: 2 * time.Second, MinFaults: 1,
	}
}

// handoverRound is graceRound with lossless failovers, which may end the grace period early.
func handoverRound(topology string) round {
	r := graceRound(topology).withFaults(20*time.Second, handedOver, flushedAndHandedOver)
	r.Name = "handover"
	return r
}

func (r round) withFaults(d time.Duration, faults ...string) round {
	r.Duration, r.Faults = d, faults
	return r
}

// failoverPlan is one cycle of failover rounds. The servers of a quorum have no replicas,
// so its clients use only the delay.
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

// plan returns one cycle of rounds: each topology with each class of faults. Long rounds
// come first, because several run concurrently. In a long run, each lasts twice as long,
// and every fourth cycle has a round that holds 100,000 locks.
func plan(s settings, cycle int) []round {
	rounds := []round{
		plannedRound,
		{
			Name: "standalone", Topology: "standalone", Grace: briefGrace, Workers: 3, Killable: 1,
			Load: mixedLoad, Duration: 30 * time.Second,
			FaultInterval: 350 * time.Millisecond,
		},
		{
			Name: "sentinel", Topology: "sentinel", Grace: briefGrace, Workers: 3, Killable: 1,
			Load: mixedLoad, Duration: 28 * time.Second,
			FaultInterval: 300 * time.Millisecond,
		},
		{
			Name: "cluster", Topology: "cluster", Workers: 3, Killable: 1, Load: mixedLoad,
			Grace: briefGrace, Duration: 24 * time.Second, FaultInterval: 450 * time.Millisecond,
		},
		{
			Name: "queue", Topology: []string{"standalone", "cluster"}[cycle%2],
			NoCommandFaults: true, Workers: 2, Killable: 4, Load: queueLoad,
			Duration: 24 * time.Second, FaultInterval: 1800 * time.Millisecond,
		},
		{
			Name: "quorum", Topology: "quorum", Workers: 3, Killable: 1, Load: quorumLoad,
			Grace: briefGrace, Duration: 24 * time.Second, FaultInterval: 400 * time.Millisecond,
		},
		{
			Name: "uses", Topology: "standalone", NoCommandFaults: true, Workers: 2,
			Killable: 2, Load: patternLoad, Faults: []string{workerKilled},
			Duration: 16 * time.Second, FaultInterval: 400 * time.Millisecond,
		},
		hostRound("host-logger", loggerBlocked, 1),
		hostRound("host-exporter", exporterSlow, 6),
		{
			Name: "lossy-sentinel", Topology: "sentinel", Lossy: true, Grace: noGrace,
			NoCommandFaults: true, Workers: 3, Load: lossyLoad, Duration: 16 * time.Second,
			FaultInterval: 700 * time.Millisecond,
		},
		{
			Name: "restore", Topology: "standalone", Grace: briefGrace, Workers: 2, Killable: 2,
			Load: map[string]int{"free": 8}, Duration: 12 * time.Second,
			FaultInterval: 500 * time.Millisecond,
		},
		{
			Name: "lossy-cluster", Topology: "cluster", Lossy: true, NoCommandFaults: true,
			Grace: briefGrace, Workers: 3, Load: lossyLoad, Duration: 11 * time.Second,
			FaultInterval: 700 * time.Millisecond,
		},
		{
			Name: "lossy-standalone", Topology: "standalone", Lossy: true, Grace: briefGrace,
			NoPersistence: true, NoCommandFaults: true, Workers: 3, Load: lossyLoad,
			FirstWorkerLoad: map[string]int{"force": 1}, Duration: 10 * time.Second,
			FaultInterval: 600 * time.Millisecond,
		},
	}
	if !s.short && cycle%4 == 0 {
		rounds = append(rounds, round{
			Name: "held", Topology: "standalone", NoCommandFaults: true, Workers: 1,
			Load: map[string]int{"held": 100}, Watchdog: 30 * time.Second,
			Faults:   []string{"CLIENT KILL normal", "SCRIPT FLUSH", "SIGSTOP"},
			Duration: 40 * time.Second, FaultInterval: 2 * time.Second,
		})
	}
	for i := range rounds {
		if s.short {
			rounds[i].MinFaults = minFaultsPerType
		} else {
			rounds[i].Duration *= 2
		}
	}
	topologies := []string{"sentinel", "cluster"}
	rounds = slices.Insert(rounds, 0, graceRound(topologies[cycle%2]), handoverRound(topologies[(cycle+1)%2]))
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
