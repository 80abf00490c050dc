package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const (
	stallNames = 300
	stallWork  = 10 * time.Millisecond
	stallStep  = 500 * time.Millisecond // between the points of the chart
)

// The timeline of a stall workload, in steps.
const (
	stallWarm      = 2                  // the warm-up ends
	stallSampled   = stallWarm + 4      // the figures from before the stall end
	stallStart     = stallSampled + 1   // Redis stops, after a step for those calls to finish
	stallEnd       = stallStart + 4     // Redis continues
	stallRecovered = stallEnd + 10      // new calls should succeed again
	stallCounted   = stallRecovered + 6 // later calls only maintain the load
	stallWait      = 4                  // the longest wait of a call
	stallSteps     = stallCounted + stallWait
)

// A stallLoad has the settings that depend on the machine's speed.
type stallLoad struct {
	PlainRate, FairRate, MultiRate int // calls per second
	ServerCPU, MasterCPU           int // percent of a core
}

// A stallLock is a lock type in the stall workloads.
type stallLock struct {
	name string
	rate func(stallLoad) int
	draw func(*holdfast.Client) holdfast.Lock
}

var stallLocks = []stallLock{
	{"plain", func(l stallLoad) int { return l.PlainRate }, func(c *holdfast.Client) holdfast.Lock {
		return c.RLock(drawStallName())
	}},
	{"fair", func(l stallLoad) int { return l.FairRate }, func(c *holdfast.Client) holdfast.Lock {
		return c.FairLock(drawStallName())
	}},
	{"multi", func(l stallLoad) int { return l.MultiRate }, func(c *holdfast.Client) holdfast.Lock {
		first := rand.N(stallNames)
		second := (first + 1 + rand.N(stallNames-1)) % stallNames
		return c.MultiLock(c.RLock(contendedName(first)), c.RLock(contendedName(second)))
	}},
}

func drawStallName() string { return contendedName(rand.N(stallNames)) }

// A deployment is where a stall workload runs.
type deployment string

const (
	onServer  deployment = "server"
	onCluster deployment = "cluster"
)

var deployments = []deployment{onServer, onCluster}

// A stall is an open loop on many names, during which a CPU-limited Redis stops once.
type stall struct {
	on   deployment
	lock stallLock
}

func stallWorkloads() (all []workload) {
	for _, on := range deployments {
		for _, lock := range stallLocks {
			s := stall{on, lock}
			all = append(all, workload{name: fmt.Sprintf("stall/%s/%s", on, lock.name), rounds: oneRound, fits: s.fits, run: s.run})
		}
	}
	return all
}

func (s stall) fits(p peer) bool {
	switch {
	case s.lock.name != "plain":
		return isSubject(p)
	case s.on == onCluster:
		return isSubject(p) || p.name == redislockPeer.name
	default:
		return anyGoLibrary(p)
	}
}

func (s stall) figure(what, unit string, better direction) figure {
	return figure{Name: fmt.Sprintf("stall of a %s, %s lock: %s", s.on, s.lock.name, what), Unit: unit, Better: better}
}

func (s stall) offered() figure { return s.figure("offered load", "calls/s", "") }

func (s stall) recovered() figure {
	return s.figure("successful calls from 5 s after it", "%", higher)
}

func (s stall) point(step int) figure {
	return s.figure(fmt.Sprintf("successful calls at %v s", sinceStall(step)), chartPercent, higher)
}

// sinceStall returns the seconds from the start of the stall to the start of a step.
func sinceStall(step int) float64 { return float64(step-stallStart) * stallStep.Seconds() }

func (s stall) run(ctx context.Context, b *bench, p peer) (_ []reading, err error) {
	load, step := b.settings.Stall, b.settings.StallStep
	addr, servers, percent := b.redis.Addr(), []*redistest.Server{b.redis}, load.ServerCPU
	if s.on == onCluster {
		if addr, err = b.cluster(ctx); err != nil {
			return nil, err
		}
		servers, percent = b.masters.Nodes, load.MasterCPU
	}
	throttler, err := spawn(ctx)
	if err != nil {
		return nil, err
	}
	defer throttler.stop()
	clients, err := connectFleet(ctx, FleetArgs{Addr: addr, Clients: overloadClients},
		func(addr string) (locker, error) { return p.openForManyNames(addr, lease) })
	if err != nil {
		return nil, err
	}
	rate := float64(s.lock.rate(load))
	arrivals := drawArrivals(rate, slices.Repeat([]time.Duration{step}, stallSteps)...)
	callers := arrivalFleet{clients, arrivals, func(f *localFleet, client int) (t Turn, _ error) {
		// A failure is a measured value, so the turn only records whether the call succeeded.
		if s.call(f.ctx, f.clients[client], stallWait*step) == nil {
			t.Released = time.Now().UnixNano()
		}
		return t, nil
	}}
	f := &throttledFleet{fleet: callers, throttler: throttler, step: step, limit: ThrottleArgs{Percent: percent}}
	for _, server := range servers {
		f.limit.PIDs = append(f.limit.PIDs, server.PID())
	}
	sampled, before, after, err := observe(f, addr, stallWarm*step, (stallSampled-stallWarm)*step)
	turns, closeErr := f.stop()
	if err := errors.Join(err, f.err); err != nil {
		return nil, err
	}

	succeeded := func(from, to int) float64 {
		return successRate(arrivals, turns, time.Duration(from)*step, time.Duration(to)*step)
	}
	permitted := float64(percent * len(servers))
	readings := []reading{{s.offered(), rate}, {s.figure("Redis CPU limit", "% of a core", ""), permitted}}
	// An overloaded server may report its CPU time only after the stall.
	if sampled.to < f.limit.StallStart.UnixNano() {
		used := 100 * (after.cpu - before.cpu) / time.Duration(sampled.to-sampled.from).Seconds()
		readings = append(readings, reading{s.figure("Redis CPU before it", "% of the limit", lower), 100 * used / permitted})
	}
	readings = append(readings,
		reading{s.figure("successful calls before it", "%", higher), succeeded(stallWarm, stallSampled)},
		reading{s.recovered(), succeeded(stallRecovered, stallCounted)})
	for i := stallWarm; i < stallCounted; i++ {
		readings = append(readings, reading{s.point(i), succeeded(i, i+1)})
	}
	return readings, closeErr
}

// call acquires a random lock, works and releases it.
func (s stall) call(ctx context.Context, l locker, wait time.Duration) error {
	if l, ok := l.(*holdfastLocker); ok {
		return s.lock.draw(l.client).Do(ctx, func(context.Context) error {
			time.Sleep(stallWork)
			return nil
		}, holdfast.WithWait(wait))
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel() // only after the work, because it makes rueidislock release
	m := l.Named(drawStallName())
	if err := m.Lock(ctx); err != nil {
		return err
	}
	time.Sleep(stallWork)
	return m.Unlock(context.WithoutCancel(ctx))
}

// successRate returns the percentage of successful calls among those that were due in a
// period. The turns are in the order of the arrivals. A call that never began has none,
// and counts as a failure.
func successRate(arrivals []arrival, turns []Turn, from, to time.Duration) float64 {
	var due, succeeded float64
	for i, a := range arrivals {
		if from <= a.At && a.At < to {
			due++
			if i < len(turns) && turns[i].Released != 0 {
				succeeded++
			}
		}
	}
	return 100 * succeeded / max(1, due)
}

// A throttledFleet starts the timeline of the CPU limit together with its callers.
type throttledFleet struct {
	fleet
	throttler *child
	step      time.Duration
	limit     ThrottleArgs

	throttling sync.WaitGroup
	err        error // of the throttler, once stop has returned
}

func (f *throttledFleet) start() error {
	now := time.Now()
	f.limit.StallStart = now.Add(stallStart * f.step)
	f.limit.StallEnd = now.Add(stallEnd * f.step)
	f.limit.End = now.Add(stallSteps * f.step)
	f.throttling.Go(func() {
		if err := f.throttler.call("Throttle", f.limit, &struct{}{}); err != nil {
			// An interrupted child may have left the servers stopped.
			f.err = errors.Join(err, f.limit.signal(syscall.SIGCONT))
		}
	})
	return f.fleet.start()
}

// stop first waits for the end of the timeline.
func (f *throttledFleet) stop() ([]Turn, error) {
	f.throttling.Wait()
	return f.fleet.stop()
}
