package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

var (
	waitersMemory   = figure{Name: "waiters on one lock: heap and stacks", Unit: "bytes/waiter", Better: lower}
	waitersConns    = figure{Name: "waiters on one lock: connections for messages", Unit: "connections", Better: lower}
	waitersRequests = figure{Name: "waiters on one lock: requests a turn, its release included", Unit: "requests", Better: lower}
	waitersRate     = figure{Name: "waiters on one lock: hand-overs", Unit: "/s", Better: higher}
)

// manyWaiters measures the cost of many callers of one client that wait for one lock.
// They run in a child process.
var manyWaiters = workload{name: "waiters", rounds: everyRound, fits: anyGoLibrary, run: runManyWaiters}

func runManyWaiters(ctx context.Context, b *bench, p peer) ([]reading, error) {
	s := b.settings
	ctx, cancel := context.WithTimeout(ctx, s.WaiterRampUp+4*s.Window+2*time.Minute)
	defer cancel()
	holder, err := p.open(b.redis.Addr(), lease)
	if err != nil {
		return nil, err
	}
	defer holder.Close()
	c, err := startChild(ctx, OpenArgs{Peer: p.name, Addr: b.redis.Addr(), Lease: lease})
	if err != nil {
		return nil, err
	}
	defer c.stop()

	held := holder.Named(sharedName)
	if err := held.Lock(ctx); err != nil {
		return nil, err
	}
	var memory float64
	if err := c.call("StartWaiters", WaiterArgs{Waiters: s.Waiters, RampUp: s.WaiterRampUp}, &memory); err != nil {
		return nil, err
	}
	server, err := openStats(b.redis.Addr())
	if err != nil {
		return nil, err
	}
	defer server.close()
	conns, err := server.pubsubConnections()
	if err != nil {
		return nil, err
	}
	// The holder uses the same library, but it does not wait, so it has no pub/sub
	// connection.
	readings := []reading{
		{waitersMemory, memory / float64(s.Waiters)},
		{waitersConns, float64(conns)},
	}

	from, err := server.read()
	if err != nil {
		return nil, err
	}
	if err := held.Unlock(ctx); err != nil {
		return nil, err
	}
	var served ServeResult
	if err := c.call("Serve", ServeArgs{Releases: s.Releases, Limit: 3 * s.Window}, &served); err != nil {
		return nil, err
	}
	to, err := server.read()
	if err != nil {
		return nil, err
	}
	if served.Releases == 0 {
		return readings, fmt.Errorf("none of %d waiters had the lock within %v of its release (%d failed)", s.Waiters, 3*s.Window, served.Failed)
	}
	releases := float64(served.Releases)
	requests := to.calls(p.requests...) - from.calls(p.requests...)
	readings = append(readings,
		reading{waitersRequests, (requests - 1) / releases}, // 1: the holder's release
		reading{waitersRate, releases / served.Took.Seconds()},
	)
	if served.Failed > 0 {
		return readings, fmt.Errorf("%d of %d waiters failed", served.Failed, s.Waiters)
	}
	return readings, nil
}

const sharedName = "crowded"

// A waiterGroup counts the outcomes of a child's waiters.
type waiterGroup struct {
	served, failed atomic.Int64
	stopped        chan struct{} // once it is closed, the next holder keeps the lock
}

var childWaiters = waiterGroup{stopped: make(chan struct{})}

// WaiterArgs specify the number of waiters, and the time allowed for them to start
// waiting.
type WaiterArgs struct {
	Waiters int
	RampUp  time.Duration
}

// StartWaiters starts the waiters and returns the bytes that they use, including their
// goroutines. A waiter that acquires the lock releases it and exits.
func (c *Child) StartWaiters(args WaiterArgs, bytes *float64) error {
	other := c.locker.Named("spare")
	if err := lockAndUnlock(other); err != nil { // connects
		return err
	}
	before := settledMemory()
	for range args.Waiters {
		go childWaiters.waiter(c.locker.Named(sharedName)) // ends with the process at the latest
	}
	time.Sleep(args.RampUp)
	after := settledMemory()
	*bytes = float64(after.HeapInuse+after.StackInuse) - float64(before.HeapInuse+before.StackInuse)
	return nil
}

func (w *waiterGroup) waiter(m mutex) {
	ctx := context.Background()
	if err := m.Lock(ctx); err != nil {
		w.failed.Add(1)
		return
	}
	select {
	case <-w.stopped:
		return
	default:
	}
	if err := m.Unlock(ctx); err != nil {
		w.failed.Add(1)
		return
	}
	w.served.Add(1)
}

// ServeArgs specify how many releases to wait for, and for how long.
type ServeArgs struct {
	Releases int
	Limit    time.Duration
}

// A ServeResult counts the waiters that have released the lock, and those that failed.
type ServeResult struct {
	Releases, Failed int
	Took             time.Duration
}

// Serve waits while the lock passes from waiter to waiter, and then stops the waiters.
func (c *Child) Serve(args ServeArgs, r *ServeResult) error {
	start := time.Now()
	for time.Since(start) < args.Limit && childWaiters.served.Load() < int64(args.Releases) {
		time.Sleep(time.Millisecond)
	}
	close(childWaiters.stopped)
	r.Took = time.Since(start)
	r.Releases, r.Failed = int(childWaiters.served.Load()), int(childWaiters.failed.Load())
	return nil
}
