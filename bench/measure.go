package main

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"time"
)

// lease is that of every lock, but for the measurement of renewals.
const lease = 30 * time.Second

// settings are the sizes of a run.
type settings struct {
	Rounds      int           // of every measurement but held and standby
	HeldRounds  int           // those take long
	Window      time.Duration // counted time of one measurement
	Held        int           // locks held at once
	HeldLease   time.Duration // and their lease
	Waiters     int           // on one lock in one client
	Releases    int           // to watch while they wait
	WaitersCome time.Duration // until all of them wait

	RecoveryDelay time.Duration // and the lease, in the replica workloads

	Shrink        int           // divides the number of names, calls and permits in standby and admission
	StandbySettle time.Duration // from the last election to the window
	StandbyWindow time.Duration
	Baseline      string // the commit of baselinePeer
}

func fullSettings(rounds int, window time.Duration) settings {
	return settings{
		Rounds:      rounds,
		HeldRounds:  min(rounds, 2),
		Window:      window,
		Held:        100_000,
		HeldLease:   15 * time.Second,
		Waiters:     10_000,
		Releases:    1_000,
		WaitersCome: 3 * time.Second,

		RecoveryDelay: lease,

		Shrink:        1,
		StandbySettle: 12 * time.Second,
		StandbyWindow: 30 * time.Second,
	}
}

// quickSettings only show that everything works.
func quickSettings() settings {
	return settings{
		Rounds:      1,
		HeldRounds:  1,
		Window:      100 * time.Millisecond,
		Held:        500,
		HeldLease:   1500 * time.Millisecond,
		Waiters:     100,
		Releases:    20,
		WaitersCome: 300 * time.Millisecond,

		RecoveryDelay: 3 * time.Second,

		Shrink:        100,
		StandbySettle: 100 * time.Millisecond,
		StandbyWindow: 200 * time.Millisecond,
	}
}

// A figure is one line of the table.
type figure struct {
	Name   string    `json:"name"`
	Unit   string    `json:"unit"`
	Better direction `json:"better"`
}

type direction string

const (
	higher direction = "higher"
	lower  direction = "lower"
)

// A reading is one value of a figure: of one peer in one round.
type reading struct {
	figure figure
	value  float64
}

// A measurement is run for one peer at a time.
type measurement struct {
	name   string
	rounds func(settings) int
	fits   func(peer) bool
	run    func(ctx context.Context, b *bench, p peer) ([]reading, error)
}

func everyRound(s settings) int { return s.Rounds }

func anyPeer(p peer) bool { return p.open != nil }

// anyLibrary also admits Redisson, if it is available.
func anyLibrary(p peer) bool { return anyPeer(p) || isRedisson(p) && hasRedisson() }

// pairsCallers are how many callers lock and unlock at once.
var pairsCallers = [...]int{1, 16, 128, 512}

var measurements = append([]measurement{
	pairs(pairsCallers[0]), pairs(pairsCallers[1]), pairs(pairsCallers[2]), pairs(pairsCallers[3]), hotLock, handOff, heldLocks, manyWaiters,
	hotFair, multiPairs(1), multiPairs(16), quorumPairs(1), quorumPairs(16), quorumPairs(128),
	manyReaders, replicaPairs(1), replicaPairs(128), standby(1_000), standby(10_000),
	admission("burst", 2_000), admission("middleware", 200),
}, slices.Concat(synchronizerPairs(), latencies(), contentions(), doCalls())...)

// A bench is one run.
type bench struct {
	settings    settings
	redis       *server
	jvm         *jvm      // of Redisson, from its first measurement on
	servers     []*server // of quorum locks
	nodes       []*server // of the cluster
	replication []*server // a primary and its replica
	baselineDir string    // contains the program of baselinePeer
	progress    io.Writer
}

// measure runs each measurement in rounds, the peers taking turns within a round and
// starting one further in each, so that whatever else the machine does meanwhile
// meets all of them alike.
func (b *bench) measure(ctx context.Context, chosen []measurement, peers []peer) (*report, error) {
	r := &report{Settings: b.settings}
	peers, err := b.prepareBaseline(ctx, r, chosen, peers)
	if err != nil {
		return r, err
	}
	for _, m := range chosen {
		for round := range m.rounds(b.settings) {
			for i := range peers {
				p := peers[(round+i)%len(peers)]
				if !m.fits(p) {
					continue
				}
				if err := ctx.Err(); err != nil {
					return r, err
				}
				fmt.Fprintf(b.progress, "%s, round %d: %s\n", m.name, round+1, p.name)
				readings, err := b.once(ctx, m, p)
				if err != nil {
					r.problem(p, fmt.Sprintf("%s, %s, round %d: %v", p.name, m.name, round+1, err))
				}
				r.add(round, p, readings)
			}
		}
	}
	return r, nil
}

// once is one measurement of one peer, on an empty Redis and a swept heap.
func (b *bench) once(ctx context.Context, m measurement, p peer) ([]reading, error) {
	if err := flush(ctx, b.redis.addr); err != nil {
		return nil, err
	}
	runtime.GC()
	return m.run(ctx, b, p)
}
