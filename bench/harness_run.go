package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// lease is the lease of every lock, unless a workload specifies another.
const lease = 30 * time.Second

// settings are the sizes of a run.
type settings struct {
	Rounds       int           // of most workloads
	HeldRounds   int           // of held, standby and limiter/saturated, which take long
	Window       time.Duration // the measured time of one measurement
	Held         int           // the number of locks in held
	HeldLease    time.Duration // their lease
	Waiters      int           // the number of waiters in waiters
	Releases     int           // the number of their releases to measure
	WaiterRampUp time.Duration // the time allowed for all of them to start waiting

	RecoveryDelay time.Duration // in the replica workloads, where it is also the lease

	OutsiderWarmUp, OutsiderWindow time.Duration
	OverloadWarmUp, OverloadWindow time.Duration

	BusyWait time.Duration // the longest wait for all members in the busy workloads

	LimiterInterval time.Duration // in limiter/saturated

	Stall        stallLoad
	StallStep    time.Duration // the unit of the timeline in stall
	TakeoverPoll time.Duration // of redislock in takeover

	Shrink        int           // divides the number of names, calls and permits in standby, takeover, admission and limiter/memory
	StandbySettle time.Duration // from the last election to the window, and before each takeover
	StandbyWindow time.Duration
	Baseline      string // the commit of baselinePeer
}

func fullSettings(rounds int, window time.Duration) settings {
	return settings{
		Rounds:       rounds,
		HeldRounds:   min(rounds, 2),
		Window:       window,
		Held:         100_000,
		HeldLease:    15 * time.Second,
		Waiters:      10_000,
		Releases:     1_000,
		WaiterRampUp: 3 * time.Second,

		RecoveryDelay: lease,

		OutsiderWarmUp: 2500 * time.Millisecond,
		OutsiderWindow: 4 * time.Second,
		OverloadWarmUp: overloadWait * 3 / 2,
		OverloadWindow: 3 * window,

		BusyWait: 1500 * time.Millisecond,

		LimiterInterval: time.Second,

		StallStep: stallStep,

		Shrink:        1,
		StandbySettle: 12 * time.Second,
		StandbyWindow: 30 * time.Second,
	}
}

// quickSettings are for a smoke test, whose figures are meaningless.
func quickSettings() settings {
	return settings{
		Rounds:       1,
		HeldRounds:   1,
		Window:       100 * time.Millisecond,
		Held:         500,
		HeldLease:    1500 * time.Millisecond,
		Waiters:      100,
		Releases:     20,
		WaiterRampUp: 300 * time.Millisecond,

		RecoveryDelay: 3 * time.Second,

		OutsiderWarmUp: 25 * time.Millisecond,
		OutsiderWindow: 100 * time.Millisecond,
		OverloadWarmUp: 10 * time.Millisecond,
		OverloadWindow: 40 * time.Millisecond,

		BusyWait: 50 * time.Millisecond,

		LimiterInterval: 40 * time.Millisecond,

		StallStep: 4 * time.Millisecond,

		Shrink:        100,
		StandbySettle: 100 * time.Millisecond,
		StandbyWindow: 200 * time.Millisecond,
	}
}

// A figure is one row of the table.
type figure struct {
	Name   string    `json:"name"`
	Unit   string    `json:"unit"`
	Better direction `json:"better"`
}

// chartPercent is the unit of the points of a timeline, which the table omits.
const chartPercent = "% (chart only)"

type direction string

const (
	higher direction = "higher"
	lower  direction = "lower"
)

// A reading is the value of a figure for one peer in one round.
type reading struct {
	figure figure
	value  float64
}

// A workload is what -only selects. run measures it once for one peer, if fits accepts
// that peer.
type workload struct {
	name   string
	rounds func(settings) int
	fits   func(peer) bool
	run    func(ctx context.Context, b *bench, p peer) ([]reading, error)

	withSubject bool // holdfast runs alongside the peer, so any failure counts as its own
}

func everyRound(s settings) int { return s.Rounds }

func oneRound(settings) int { return 1 }

// anyGoLibrary accepts the Go libraries, including holdfast.
func anyGoLibrary(p peer) bool { return p.open != nil }

// anyLibrary also accepts Redisson, if it is available.
func anyLibrary(p peer) bool { return anyGoLibrary(p) || isRedisson(p) && hasRedisson() }

// isSubject reports whether p is holdfast in this tree, with the plain lock.
func isSubject(p peer) bool { return p.name == subject }

// holdfastOrRedisson accepts holdfast, and Redisson if it is available.
func holdfastOrRedisson(p peer) bool { return isSubject(p) || isRedisson(p) && hasRedisson() }

// pairsCallers are the numbers of concurrent callers in the pairs workloads.
var pairsCallers = [...]int{1, 16, 128, 512}

var workloads = append([]workload{
	pairs(pairsCallers[0]), pairs(pairsCallers[1]), pairs(pairsCallers[2]), pairs(pairsCallers[3]), hotLock, handoff, heldLocks, manyWaiters,
	hotFair, multiPairs(1), multiPairs(16), quorumPairs(1), quorumPairs(16), quorumPairs(128),
	manyReaders, replicaPairs(1), replicaPairs(128), standby(1_000), standby(10_000),
	admission("burst", 2_000), admission("middleware", 200), restorePairs(1), restorePairs(128),
	throughLock.workload(), throughLead.workload(),
}, slices.Concat(synchronizerPairs(), latencies(), contentions(), groupWorkloads(), composites(), zoneWorkloads(), overloadWorkloads(), stallWorkloads(), outsiderWorkloads(), doCalls(), limiterWorkloads())...)

// A bench is the state of one run. The JVM and the additional servers start on first use.
type bench struct {
	settings         settings
	redis            *redistest.Server
	jvm              *jvm                // runs Redisson
	servers          []*redistest.Server // of quorum locks
	masters          *redistest.Cluster
	primary, replica *redistest.Server
	baselineDir      string // contains the program of baselinePeer
	progress         io.Writer
}

// measure runs each workload for several rounds. The peers take turns within a round, and
// each round starts with the next peer, so that background load affects them all equally.
func (b *bench) measure(ctx context.Context, chosen []workload, peers []peer) (*report, error) {
	r := &report{Settings: b.settings}
	peers, err := b.prepareBaseline(ctx, r, chosen, peers)
	if err != nil {
		return r, err
	}
	for _, w := range chosen {
		for round := range w.rounds(b.settings) {
			for i := range peers {
				p := peers[(round+i)%len(peers)]
				if !w.fits(p) {
					continue
				}
				if err := ctx.Err(); err != nil {
					return r, err
				}
				fmt.Fprintf(b.progress, "%s, round %d: %s\n", w.name, round+1, p.name)
				readings, err := b.once(ctx, w, p)
				if err != nil {
					r.problem(p, fmt.Sprintf("%s, %s, round %d: %v", p.name, w.name, round+1, err))
					r.failed = r.failed || w.withSubject
				}
				r.add(round, p, readings)
			}
		}
	}
	return r, nil
}

// once measures one workload for one peer, after flushing Redis and collecting garbage.
func (b *bench) once(ctx context.Context, w workload, p peer) ([]reading, error) {
	if err := flush(ctx, b.redis.Addr()); err != nil {
		return nil, err
	}
	runtime.GC()
	return w.run(ctx, b, p)
}

// cluster empties the cluster of three masters, which starts when first needed. It returns
// the nodes' addresses, separated by commas.
func (b *bench) cluster(ctx context.Context) (_ string, err error) {
	if b.masters == nil {
		// This is Redis's default. With redistest's, the nodes would exchange more pings,
		// and a stall would take the cluster down.
		if b.masters, err = redistest.LaunchCluster(3, 0, "--cluster-node-timeout", "15000"); err != nil {
			return "", err
		}
	}
	addrs := b.masters.Addrs()
	for _, addr := range addrs {
		err = errors.Join(err, flush(ctx, addr))
	}
	return strings.Join(addrs, ","), err
}

// stop stops the JVM and the additional servers, and removes the baseline program.
func (b *bench) stop() {
	if b.jvm != nil {
		b.jvm.stop()
	}
	for _, s := range b.servers {
		s.Close()
	}
	if b.masters != nil {
		b.masters.Close()
	}
	if b.primary != nil {
		b.replica.Close()
		b.primary.Close()
	}
	_ = os.RemoveAll(b.baselineDir) // does nothing for an empty path
}
