package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

var (
	handoffMedian = figure{Name: "hand-off to another process: p50", Unit: "ms", Better: lower}
	handoffTail   = figure{Name: "hand-off to another process: p99", Unit: "ms", Better: lower}
)

// handoff measures the time from the call of Unlock in one process until the waiter in
// another process has the lock. Several locks collect samples concurrently, and they are
// idle almost all the time.
var handoff = workload{name: "handoff", rounds: everyRound, fits: anyGoLibrary, run: runHandoff}

const handoffLocks = 8

// handoffTimeout is how far the workload may exceed its planned duration. The slowest
// polling library retries after 0.25 s.
const handoffTimeout = 15 * time.Second

func runHandoff(ctx context.Context, b *bench, p peer) (_ []reading, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*b.settings.Window+handoffTimeout)
	defer cancel()
	local, err := p.open(b.redis.Addr(), lease)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, local.Close()) }()
	remote, err := startChild(ctx, OpenArgs{Peer: p.name, Addr: b.redis.Addr(), Lease: lease})
	if err != nil {
		return nil, err
	}
	defer remote.stop()

	var (
		mu      sync.Mutex
		samples []time.Duration
		wait    sync.WaitGroup
	)
	until := time.Now().Add(2 * b.settings.Window)
	errs := make([]error, handoffLocks)
	for i := range handoffLocks {
		wait.Go(func() {
			name := fmt.Sprintf("handoff:%d", i)
			errs[i] = pingPong(ctx, local.Named(name), remote, name, until, func(d time.Duration) {
				mu.Lock()
				defer mu.Unlock()
				samples = append(samples, d)
			})
		})
	}
	wait.Wait()
	if ctx.Err() != nil {
		errs = []error{fmt.Errorf("a free lock was still not acquired after %v", handoffTimeout)}
	}
	if len(samples) == 0 {
		return nil, errors.Join(errs...)
	}
	slices.Sort(samples)
	return []reading{{handoffMedian, quantile(samples, 0.5)}, {handoffTail, quantile(samples, 0.99)}}, errors.Join(errs...)
}

// pingPong passes one lock to the child and back repeatedly, until the given time.
func pingPong(ctx context.Context, m mutex, remote *child, name string, until time.Time, sample func(time.Duration)) error {
	if err := m.Lock(ctx); err != nil {
		return err
	}
	for warm := false; time.Now().Before(until) || !warm; warm = true {
		awaitRemote := remote.startLock(name)
		awaitWaiter()
		released := time.Now()
		if err := m.Unlock(ctx); err != nil {
			return err
		}
		acquired, err := awaitRemote()
		if err != nil {
			return err
		}
		if warm { // the first handoff includes connecting
			sample(acquired.Sub(released))
		}

		returned := make(chan error, 1)
		go func() { // returns when ctx is done at the latest
			err := m.Lock(ctx)
			acquired = time.Now()
			returned <- err
		}()
		awaitWaiter()
		released, err = remote.unlock(name)
		if err = errors.Join(err, <-returned); err != nil {
			return err
		}
		sample(acquired.Sub(released))
	}
	return m.Unlock(ctx)
}

// awaitWaiter gives the other side at least 5 ms to start waiting. It adds a random time
// up to the longest polling interval (250 ms), so that a release can fall anywhere in
// one.
func awaitWaiter() {
	time.Sleep(5*time.Millisecond + rand.N(250*time.Millisecond))
}
