package fairlock

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Each of five waiters is cancelled in turn, either before the release or concurrently
// with it. The cancelled call returns context.Canceled unless it already has the lock,
// and the others acquire the lock in order and without delay.
func TestCancellingAWaiterKeepsTheOrderOfTheOthers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		const waiters = 5
		for position := range waiters {
			for _, duringRelease := range []bool{false, true} {
				held := z.MustLock(z.Other)
				ctx, cancel := context.WithCancel(z.Ctx())
				var all []*fixture.Waiter
				for i := range waiters {
					if i == position {
						all = append(all, z.startQueued(ctx, z.Lock))
						continue
					}
					all = append(all, z.startQueued(z.Ctx(), z.Lock))
				}
				if duringRelease {
					go cancel()
					z.MustUnlock(held)
				} else {
					cancel()
					z.Await(fixture.CancelLatency, "the cancelled Lock returns", all[position].Done)
					z.awaitQueueLength(time.Second, waiters-1)
					z.MustUnlock(held)
				}
				for i, w := range all {
					z.Await(500*time.Millisecond, fmt.Sprintf("waiter %d returns after waiter %d was cancelled", i, position), w.Done)
					if i == position && w.Err != nil {
						z.WantError("Lock", w.Err, context.Canceled)
						continue
					}
					z.AwaitAndUnlock(0, w)
				}
				cancel()
				z.awaitCleanup()
			}
		}
	})
}

// A waiter is cancelled after Redis has granted it the lock, but before the reply
// arrives. Its Lock returns context.Canceled promptly, the grant is rolled back, and the
// next waiter acquires within 500 ms.
func TestAGrantToACancelledWaiterPassesToTheNext(t *testing.T) {
	t.Parallel()
	for name, delay := range map[string]time.Duration{
		"the reply arrives promptly":               0,
		"the reply arrives after the read timeout": 2 * fixture.ReadTimeout,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newFairEnv(t)
			held := z.MustLock(z.Other)
			ctx, cancel := context.WithCancel(z.Ctx())
			w := z.startQueued(ctx, z.Lock)
			later := z.startQueued(z.Ctx(), z.Other)
			gate := make(chan struct{})
			z.injectFaultAt(stepLaterAttempt, faultproxy.Gate(gate))
			z.MustUnlock(held)
			redistest.Eventually(z, fixture.Timeout, "Redis has granted the lock", func() bool { return len(z.Proxy.Log()) > 0 })
			start := time.Now()
			cancel()
			z.Await(fixture.CancelLatency, "Lock returns", w.Done)
			z.WantError("Lock", w.Err, context.Canceled)
			time.AfterFunc(delay, func() { close(gate) })
			z.Await(500*time.Millisecond, "the next waiter has the lock", later.Done)
			z.WantWithin(500*time.Millisecond, "passing the lock to the next waiter", start)
			z.AwaitAndUnlock(0, later)
			z.awaitCleanup()
		})
	}
}

// A caller is cancelled after its first attempt has acquired a free lock, but before the
// reply arrives. A waiter that queued meanwhile acquires the lock without that reply.
func TestAGrantOfAFreeLockToACancelledCallerIsRolledBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		gate := make(chan struct{})
		z.injectFaultAt(stepFirstAttempt, faultproxy.Gate(gate))
		ctx, cancel := context.WithCancel(z.Ctx())
		w := fixture.StartWaiter(ctx, z.Lock)
		redistest.Eventually(z, fixture.Timeout, "Redis has granted the lock", func() bool { return len(z.Proxy.Log()) > 0 })
		later := z.startQueued(z.Ctx(), z.Other)
		cancel()
		z.Await(fixture.CancelLatency, "Lock returns", w.Done)
		z.Await(500*time.Millisecond, "the next waiter has the lock", later.Done)
		close(gate)
		z.AwaitAndUnlock(0, later)
		z.awaitCleanup()
	})
}

// The network delays a caller's first attempt until the caller has been cancelled and its
// first rollback has run. A further rollback removes the hold or the queue entry that the
// late attempt creates.
func TestAFirstAttemptThatExecutesAfterCancellationIsRolledBack(t *testing.T) {
	t.Parallel()
	for _, free := range []bool{true, false} {
		redistest.RunVirtual(t, fmt.Sprint("the lock is free: ", free), func(t *testing.T) {
			z := newFairEnv(t)
			var held holdfast.Hold
			if !free {
				held = z.MustLock(z.Other)
			}
			gate := make(chan struct{})
			delayed := z.injectFaultAt(stepFirstAttempt, faultproxy.GateRequest(gate))
			ctx, cancel := context.WithCancel(z.Ctx())
			w := fixture.StartWaiter(ctx, z.Lock)
			redistest.Eventually(z, fixture.Timeout, "the first attempt is sent", delayed.Load)
			cancel()
			z.Await(fixture.CancelLatency, "the cancelled Lock returns", w.Done)
			redistest.Eventually(z, fixture.Timeout, "the rollback has run", func() bool { return z.CommandCount("hdel") > 1 })
			time.Sleep(10 * redistest.RoundTrip) // lets the client process the rollback's reply
			writes := func() int { return z.CommandCount("hset") + z.CommandCount("rpush") }
			before := writes()
			close(gate)
			redistest.Eventually(z, fixture.Timeout, "the late attempt is executed", func() bool { return writes() > before })
			redistest.Eventually(z, fixture.Slack, "the late attempt is rolled back", func() bool {
				return len(z.queue()) == 0 && z.Exists("orders") == !free
			})
			if !free {
				time.Sleep(2 * fixture.ReadTimeout) // no send can arrive later than this
				z.awaitQueueLength(1500*time.Millisecond, 0)
				z.MustUnlock(held)
			}
			z.awaitCleanup()
		})
	}
}

// 150 calls are cancelled at random instants, before and after the lock is released. No
// hold, queue entry or subscription remains, and the lock is still usable.
func TestFairCallsCancelledAtRandomInstantsLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		held := z.MustLock(z.Other)
		var callers sync.WaitGroup
		for _, instant := range fixture.RandomDelays(150, 300*time.Millisecond) {
			callers.Go(func() { z.AcquireAndCancel(z.Lock, instant) })
		}
		time.Sleep(100 * time.Millisecond) // so that the release falls among the cancellations
		z.MustUnlock(held)
		callers.Wait()
		z.awaitQueueLength(2*time.Second, 0)
		z.awaitCleanup()
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
		z.awaitCleanup()
	})
}

// Close makes the client's five waiters return ErrClosed. Their entries are gone when it
// returns, so they do not delay another client's waiter.
func TestCloseEndsWaitersAndRemovesTheirEntries(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		held := z.MustLock(z.Other)
		var all []*fixture.Waiter
		for range 5 {
			all = append(all, z.startQueued(z.Ctx(), z.Lock))
		}
		later := z.startQueued(z.Ctx(), z.Other)
		start := time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		z.WantWithin(time.Second, "Close", start)
		for _, w := range all {
			z.Await(fixture.CancelLatency, "the waiter returns", w.Done)
			z.WantError("Lock", w.Err, holdfast.ErrClosed)
		}
		z.awaitQueueLength(0, 1)
		z.MustUnlock(held)
		z.AwaitAndUnlock(500*time.Millisecond, later)
		z.awaitCleanup()
	})
}
