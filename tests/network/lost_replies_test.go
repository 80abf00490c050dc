package network

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestHazardAcquireIsLost(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		z.InjectFault(d)
		start := time.Now()
		h := z.MustLock(z.Lock)
		z.WantWithin(2*fixture.ReadTimeout, "Lock", start)
		if h.Count() != 1 {
			z.Errorf("Count: got %d, want 1", h.Count())
		}
		// What takes the lost attempt back must leave this one alone.
		_, err := z.Other.TryLock(z.Ctx(), 300*time.Millisecond, 0)
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.WantCount(h, "1")
		z.MustUnlock(h)
		if z.Exists("orders") {
			z.Errorf("after one Unlock: got %v, want nothing", z.Owners())
		}
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// A single attempt goes on until Redis has answered it, on another connection.
func TestHazardTryLockIsLost(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		z.InjectFault(d)
		start := time.Now()
		h, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		if err != nil {
			z.Fatalf("TryLock: %v", err)
		}
		z.WantWithin(2*fixture.ReadTimeout, "TryLock", start)
		z.WantCount(h, "1")
		z.MustUnlock(h)
		z.AwaitFree(fixture.Slack)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

func TestHazardTryLockIsNeverAnswered(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		z.InjectFaults("rlock.acquire", d)
		start := time.Now()
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantWithin(3*time.Second, "TryLock", start)
		z.WantRefusal("TryLock", err)
		z.AwaitFree(time.Second)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

func TestHazardUnlockIsLost(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		h := z.MustLock(z.Lock)
		z.InjectFault(d)
		z.MustUnlock(h)
		z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
		if z.Exists("orders") {
			z.Errorf("after Unlock: got %v, want nothing", z.Owners())
		}
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
	})
}

// An inner Unlock that is executed twice must not free what the outer hold keeps.
func TestHazardInnerUnlockIsLost(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		z.WantCount(outer, "2")
		z.InjectFault(d)
		z.MustUnlock(inner)
		for stay := time.Now().Add(50 * time.Millisecond); time.Now().Before(stay); {
			_, err := z.Other.TryLock(z.Ctx(), 0, 0)
			z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		}
		z.WantError("the outer hold", outer.Err(), nil)
		z.WantCount(outer, "1")
		z.MustUnlock(outer)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

func TestHazardReentryIsLost(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		outer := z.MustLock(z.Lock)
		z.InjectFault(d)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		if err != nil {
			z.Fatalf("re-entry: %v", err)
		}
		if inner.Count() != 2 {
			z.Errorf("Count: got %d, want 2", inner.Count())
		}
		z.WantCount(outer, "2")
		z.MustUnlock(inner)
		z.WantCount(outer, "1")
		z.MustUnlock(outer)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// A re-entry that gives up is taken back to the holds that there are.
func TestHazardReentryOfOneAttemptIsLost(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		outer := z.MustLock(z.Lock)
		z.InjectFaults("rlock.acquire", d)
		_, err := z.Lock.TryLock(outer.Context(z.Ctx()), 0, 0)
		z.WantRefusal("re-entry", err)
		redistest.Eventually(z, time.Second, "the count is 1 again", func() bool { return z.Owners()[outer.Owner()] == "1" })
		z.WantError("the outer hold", outer.Err(), nil)
		z.MustUnlock(outer)
		z.AwaitFree(fixture.Slack)
	})
}

func TestHazardExtendIsLost(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		h, err := z.Lock.TryLock(z.Ctx(), 0, 5*time.Second)
		if err != nil {
			z.Fatal(err)
		}
		z.InjectFault(d)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), nil)
		if ttl, err := z.Other.RemainingTTL(z.Ctx()); err != nil || ttl < 50*time.Second {
			z.Errorf("RemainingTTL: got %v %v, want nearly a minute", ttl, err)
		}
		z.MustUnlock(h)
	})
}

// A second copy of a force-unlock could free the lock under its next owner.
func TestHazardForceUnlockIsSentOnce(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, executed bool) {
		held := z.MustLock(z.Other)
		next := z.StartSubscribedWaiter(z.DirectClient().RLock("orders"))
		sent := z.Proxy.Seen()["EVALSHA"]
		z.InjectFault(d)
		_, err := z.Lock.ForceUnlock(z.Ctx())
		z.WantRefusal("ForceUnlock", err)
		if n := z.Proxy.Seen()["EVALSHA"] - sent; n != 1 {
			z.Errorf("ForceUnlock was sent %d times, want once", n)
		}
		if !executed {
			z.WantCount(held, "1")
			z.MustUnlock(held)
			z.AwaitAndUnlock(time.Second, next)
			return
		}
		z.Await(time.Second, "the next owner", next.Done)
		z.WantError("the next owner's Lock", next.Err, nil)
		z.WantCount(next.Hold, "1")
		z.MustUnlock(next.Hold)
	})
}

// Close waits for what it has to take back.
func TestHazardCloseTakesBackALostAcquire(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		z.InjectFaults("rlock.acquire", d)
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock", err)
		start := time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		z.WantWithin(3*time.Second, "Close", start)
		if z.Exists("orders") {
			z.Errorf("after Close: got %v, want nothing", z.Owners())
		}
	})
}

// What cannot be taken back ends with its lease.
func TestHazardAcquireIsLostAndTheServerWithIt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = time.Second
		z := fixture.New(t)
		z.InjectFault(faultproxy.DropReply)
		ctx, cancel := context.WithCancel(z.Ctx())
		lost := make(chan error)
		start := time.Now()
		go func() { // ends with ctx
			_, err := z.Lock.Lock(ctx, holdfast.WithLease(lease))
			lost <- err
		}()
		redistest.Eventually(z, fixture.Timeout, "the lock is taken", func() bool { return z.Exists("orders") })
		z.Proxy.BlackHole(true)
		cancel()
		z.WantError("Lock", <-lost, context.Canceled)
		z.AwaitFree(lease + fixture.Slack)
		if took := time.Since(start); took < lease/2 {
			z.Errorf("free after %v: the scene was to last a lease of %v", took, lease)
		}
	})
}

// The scripts may be forgotten at any moment.
func TestHazardScriptFlush(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		patient := z.Ctx()
		ctx, cancel := context.WithCancel(patient) // ends when there was enough
		defer cancel()
		var workers sync.WaitGroup
		var inside fixture.OverlapCounter
		for range 4 {
			l := z.DirectClient().RLock("orders")
			for range 2 {
				workers.Go(func() {
					for ctx.Err() == nil {
						err := l.Do(patient, func(ctx context.Context) error {
							inside.Enter()
							defer inside.Leave()
							return l.Do(ctx, func(context.Context) error { return nil })
						})
						z.WantError("Do within Do", err, nil)
					}
				})
			}
		}
		flushes := int64(0)
		for every := time.NewTicker(3 * time.Millisecond); inside.Turns.Load() < 500 || flushes < 50; <-every.C {
			if patient.Err() != nil {
				z.Fatalf("only %d turns and %d flushes", inside.Turns.Load(), flushes)
			}
			if 2*flushes <= inside.Turns.Load() { // leave the workers time to reload the scripts
				z.Exec("SCRIPT", "FLUSH")
				flushes++
			}
		}
		cancel()
		workers.Wait()
		if n := inside.Overlaps.Load(); n > 0 {
			z.Errorf("%d overlaps", n)
		}
	})
}

// A script's first answer of NOSCRIPT is no lost command: the same acquire goes out
// again, and counts once.
func TestHazardUnknownScriptIsSentInFull(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SCRIPT", "FLUSH")
		monitor := z.Server.Monitor(t)
		h := z.MustLock(z.Lock)
		z.WantCount(h, "1")
		evals := 0
		for _, line := range monitor() {
			if strings.HasPrefix(line, `"eval" `) {
				evals++
			}
		}
		if evals != 1 {
			z.Errorf("got %d EVALs, want 1", evals)
		}
		z.MustUnlock(h)
	})
}
