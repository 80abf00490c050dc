package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/bench/internal/worker"
)

var (
	heldHeap          = figure{Name: "held locks: heap", Unit: "bytes/lock", Better: lower}
	heldStacks        = figure{Name: "held locks: stacks", Unit: "bytes/lock", Better: lower}
	heldAcquired      = figure{Name: "held locks: time to acquire all, 64 callers", Unit: "s", Better: lower}
	heldRenewals      = figure{Name: "held locks: renewals", Unit: "/min"}
	heldCPU           = figure{Name: "held locks: client CPU for renewal", Unit: "s/min", Better: lower}
	heldCPUPerRenewal = figure{Name: "held locks: client CPU a renewal", Unit: "us", Better: lower}
	heldRedisCPU      = figure{Name: "held locks: Redis CPU for renewal", Unit: "s/min", Better: lower}
	heldLost          = figure{Name: "held locks: lost", Unit: "locks", Better: lower}
)

// heldLocks measures the cost of holding and renewing many locks, in a child process.
var heldLocks = workload{
	name:   "held",
	rounds: func(s settings) int { return s.HeldRounds },
	fits:   func(p peer) bool { return p.renews },
	run:    runHeldLocks,
}

func runHeldLocks(ctx context.Context, b *bench, p peer) ([]reading, error) {
	s := b.settings
	ctx, cancel := context.WithTimeout(ctx, 3*s.HeldLease+2*time.Minute)
	defer cancel()
	c, err := startChild(ctx, OpenArgs{Peer: p.name, Addr: b.redis.Addr(), Lease: s.HeldLease})
	if err != nil {
		return nil, err
	}
	defer c.stop()
	var r HeldResult
	if err := c.call("Hold", HeldArgs{Locks: s.Held, Window: s.HeldLease}, &r); err != nil {
		return nil, err
	}
	n, minutes := float64(s.Held), r.Window.Minutes()
	return []reading{
		{heldHeap, r.Heap / n},
		{heldStacks, r.Stacks / n},
		{heldAcquired, r.Acquiring.Seconds()},
		{heldRenewals, r.Renewals / minutes},
		{heldCPU, r.CPU.Seconds() / minutes},
		{heldCPUPerRenewal, float64(r.CPU.Microseconds()) / max(1, r.Renewals)},
		{heldRedisCPU, r.ServerCPU / minutes},
		{heldLost, float64(r.Lost)},
	}, lostError(r.Lost)
}

func lostError(lost int) error {
	if lost == 0 {
		return nil
	}
	return fmt.Errorf("%d held locks were lost", lost)
}

// HeldArgs specify how many locks to hold, and for how long to measure their renewal.
type HeldArgs struct {
	Locks  int
	Window time.Duration
}

// A HeldResult is the cost of acquiring and holding the locks.
type HeldResult struct {
	Heap, Stacks float64 // bytes
	Acquiring    time.Duration
	Window       time.Duration
	CPU          time.Duration // of the client's process
	ServerCPU    float64       // seconds
	Renewals     float64
	Lost         int
}

// Hold acquires the locks and measures one window. The window begins a sixth of the lease
// after the last acquisition. It then contains whole rounds of renewals, whether a
// library renews every third or every half of the lease.
func (c *Child) Hold(args HeldArgs, r *HeldResult) error {
	server, err := openStats(c.addr)
	if err != nil {
		return err
	}
	defer server.close()
	locks := make([]mutex, args.Locks)
	for i := range locks {
		locks[i] = c.locker.Named(fmt.Sprintf("held:%d", i))
	}
	if err := lockAndUnlock(locks[0]); err != nil { // connects
		return err
	}

	before := settledMemory()
	start := time.Now()
	if err := lockAll(locks, 64); err != nil {
		return err
	}
	r.Acquiring = time.Since(start)
	after := settledMemory()
	r.Heap = float64(after.HeapAlloc) - float64(before.HeapAlloc)
	r.Stacks = float64(after.StackInuse) - float64(before.StackInuse)

	time.Sleep(args.Window / 6)
	from, err := server.read()
	if err != nil {
		return err
	}
	began, used := time.Now(), worker.CPUTime()
	time.Sleep(args.Window)
	r.CPU = worker.CPUTime() - used
	r.Window = time.Since(began)
	to, err := server.read()
	if err != nil {
		return err
	}
	// Every library calls one of these two commands once per renewal.
	r.Renewals = to.calls("pexpire", "pexpireat") - from.calls("pexpire", "pexpireat")
	r.ServerCPU = to.cpu - from.cpu
	r.Lost, err = countLost(locks, server)
	return err
}

func lockAndUnlock(m mutex) error {
	if err := m.Lock(context.Background()); err != nil {
		return err
	}
	return m.Unlock(context.Background())
}

// lockAll acquires all locks with the given number of concurrent callers.
func lockAll(locks []mutex, callers int) error {
	var (
		next  atomic.Int64
		wait  sync.WaitGroup
		once  sync.Once
		first error
	)
	for range callers {
		wait.Go(func() {
			for i := next.Add(1) - 1; int(i) < len(locks); i = next.Add(1) - 1 {
				if err := locks[i].Lock(context.Background()); err != nil {
					once.Do(func() { first = err })
					return
				}
			}
		})
	}
	wait.Wait()
	return first
}

// countLost returns the number of lost locks according to the library or to Redis,
// whichever is greater.
func countLost(locks []mutex, server *stats) (int, error) {
	keys, err := server.keys()
	if err != nil {
		return 0, err
	}
	lost := 0
	for _, m := range locks {
		if !m.Held() {
			lost++
		}
	}
	return max(lost, len(locks)-keys), nil
}
