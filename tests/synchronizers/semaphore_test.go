package synchronizers

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Twelve callers on two clients each acquire one to three of three permits, twenty times.
// All calls succeed, and the peak is exactly three held permits.
func TestHeldPermitsNeverExceedTheSize(t *testing.T) {
	fixture.ForEachSemaphore(t, 3, func(z *fixture.Semaphores) {
		var inside, peak, turns atomic.Int64
		var callers sync.WaitGroup
		for i := range 12 {
			p, n := []fixture.Pool{z.Mine, z.Other}[i%2], 1+i%3
			callers.Go(func() {
				for range 20 {
					err := p.Do(z.Ctx(), n, func(context.Context) error {
						now := inside.Add(int64(n))
						if now > 3 {
							z.Errorf("held permits: got %d, want at most 3", now)
						}
						peak.Store(max(peak.Load(), now))
						time.Sleep(time.Millisecond)
						inside.Add(-int64(n))
						turns.Add(1)
						return nil
					})
					z.WantError("Do", err, nil)
				}
			})
		}
		callers.Wait()
		if peak.Load() != 3 || turns.Load() != 240 {
			z.Errorf("got a peak of %d held permits and %d turns, want 3 and 240", peak.Load(), turns.Load())
		}
		awaitAllFree(z, fixture.Slack, 3)
	})
}

// The hold reports its name and number of permits, and can be unlocked twice. Its context
// gives no re-entry. Invalid numbers and WithMinHold are rejected.
func TestAcquireReturnsANonReentrantHold(t *testing.T) {
	fixture.ForEachSemaphore(t, 3, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Mine, 2)
		if h.Count() != 2 || h.Name() != "orders" || z.Mine.Name() != "orders" {
			z.Errorf("the hold: got count %d and name %q, want 2 and orders", h.Count(), h.Name())
		}
		inner := z.MustAcquireN(z.Mine, 1, holdfast.WithWait(0))
		if again, err := z.Mine.TryAcquire(h.Context(z.Ctx()), 1, 0, 0); !errors.Is(err, holdfast.ErrNotAcquired) {
			z.Errorf("with the hold's context: got %v, %v, want ErrNotAcquired, because the call needs another permit", again, err)
		}
		wantPermits(z.Env, z.Other, 0, 3)
		z.MustUnlock(h)
		z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
		z.MustUnlock(inner)
		awaitAllFree(z, fixture.Slack, 3)
		for _, n := range []int{0, -1, 1 << 40} {
			if _, err := z.Mine.Acquire(z.Ctx(), n); err == nil {
				z.Errorf("Acquire(%d): got no error, want one", n)
			}
		}
		if _, err := z.Mine.Acquire(z.Ctx(), 1, holdfast.WithMinHold(time.Second)); err == nil {
			z.Error("WithMinHold: got no error, want one")
		}
	})
}

// Another client waits for three leases, and does not get the held permit.
func TestTheWatchdogRenewsHeldPermits(t *testing.T) {
	fixture.ForEachSemaphore(t, 1, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Mine, 1)
		_, err := z.Other.TryAcquire(z.Ctx(), 1, 3*fixture.ShortLease, 0)
		z.WantError("TryAcquire for three leases", err, holdfast.ErrNotAcquired)
		z.WantError("the hold", h.Err(), nil)
		z.MustUnlock(h)
		awaitAllFree(z, fixture.Slack, 1)
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// On a semaphore that does not exist, TryAcquire fails with an error that explains why.
// Acquire waits, and is woken by TrySetPermits.
func TestAcquireWaitsUntilThePermitsAreSet(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		_, err := z.Mine.TryAcquire(z.Ctx(), 1, 0, 0)
		z.WantError("TryAcquire", err, holdfast.ErrNotAcquired)
		if err == nil || !strings.Contains(err.Error(), "permits have not been set") {
			z.Errorf("got %v, want an error that mentions the unset permits", err)
		}
		w := startAcquire(z, z.Mine, 1)
		awaitSubscriber(z.Env, keys.SemaphoreChannel("orders"))
		if _, err := z.Other.TrySetPermits(z.Ctx(), 1); err != nil {
			z.Fatal(err)
		}
		z.AwaitAndUnlock(time.Second, w)
	})
}

// One caller waits for the semaphore to be created. A later caller of the same client has
// WithInitialPermits, so it creates the semaphore, and both acquire.
func TestACallerWithInitialPermitsDoesNotQueueBehindOneWithout(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		w := startAcquire(z, z.Mine, 1)
		awaitSubscriber(z.Env, keys.SemaphoreChannel("orders"))
		h, err := z.Make(z.Client, holdfast.WithInitialPermits(3)).TryAcquire(z.Ctx(), 1, 2*time.Second, 0)
		z.WantError("Acquire with initial permits", err, nil)
		z.MustUnlock(h)
		z.AwaitAndUnlock(6*time.Second, w)
	})
}

// One permit is free throughout. A request for two times out, and the request for one
// that queued behind it acquires without any release.
func TestAFreePermitGoesToTheNextCallerWhenALargerRequestTimesOut(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		held := z.MustAcquireN(z.Other, 1)
		ctx, cancel := context.WithTimeout(z.Ctx(), 300*time.Millisecond)
		defer cancel()
		both := make(chan error, 1)
		go func() { _, err := z.Mine.Acquire(ctx, 2); both <- err }()
		awaitSubscriber(z.Env, keys.SemaphoreChannel("orders"))
		h, err := z.Mine.TryAcquire(z.Ctx(), 1, 2*time.Second, 0)
		z.WantError("Acquire of the free permit", err, nil)
		z.WantError("Acquire of two", <-both, context.DeadlineExceeded)
		z.MustUnlock(h)
		z.MustUnlock(held)
	})
}

// Four callers keep acquiring one of three permits each. A request for all three still
// succeeds, three times in a row.
func TestSmallRequestsDoNotStarveALargeOne(t *testing.T) {
	fixture.ForEachSemaphore(t, 3, func(z *fixture.Semaphores) {
		ctx, cancel := context.WithCancel(z.Ctx())
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				for ctx.Err() == nil {
					_ = z.Mine.Do(ctx, 1, func(context.Context) error { time.Sleep(5 * time.Millisecond); return nil })
				}
			})
		}
		for range 3 {
			z.MustUnlock(z.MustAcquireN(z.Mine, 3))
		}
		cancel()
		callers.Wait()
		awaitAllFree(z, time.Second, 3)
	})
}

// The number of free permits may drop below zero. It is published only when it is
// positive, because any other message would cost a Redisson client its listener.
func TestAddPermitsPublishesOnlyPositiveCounts(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		z.MustUnlock(z.MustAcquireN(z.Other, 1))
		sub := z.Server.Client(z).Subscribe(z.Ctx(), keys.SemaphoreChannel("orders"))
		defer sub.Close()
		if _, err := sub.Receive(z.Ctx()); err != nil {
			z.Fatal(err)
		}
		for _, n := range []int{-5, 2, 1, 3} { // to -3, -1, 0 and 3
			z.WantError("AddPermits", z.Other.AddPermits(z.Ctx(), n), nil)
		}
		message, err := sub.ReceiveMessage(z.Ctx())
		if err != nil || message.Payload != "3" {
			z.Errorf("the first message: got %v, %v, want 3", message, err)
		}
	})
}

// With one of five permits held, DrainPermits acquires the other four. It returns
// ErrNotAcquired if no permit is free or the semaphore does not exist yet, and does not
// accept a wait.
func TestDrainPermitsAcquiresAllFreePermits(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		gpus := z.Client.Semaphore("gpus", holdfast.WithInitialPermits(5))
		_, err := gpus.DrainPermits(z.Ctx())
		z.WantError("DrainPermits before the semaphore exists", err, holdfast.ErrNotAcquired)
		one, err := gpus.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		rest, err := gpus.DrainPermits(z.Ctx())
		z.WantError("DrainPermits", err, nil)
		if rest.Count() != 4 {
			t.Errorf("drained permits: got %d, want the 4 that were free", rest.Count())
		}
		_, err = gpus.DrainPermits(z.Ctx())
		z.WantError("DrainPermits without a free permit", err, holdfast.ErrNotAcquired)
		_, err = gpus.DrainPermits(z.Ctx(), holdfast.WithWait(time.Second))
		if err == nil || errors.Is(err, holdfast.ErrNotAcquired) {
			t.Errorf("DrainPermits with a wait: got %v, want the option to be rejected", err)
		}
		z.MustUnlock(rest)
		z.MustUnlock(one)
	})
}

// A wait below a millisecond acquires a free permit, and otherwise returns
// ErrNotAcquired.
func TestANegativeOrTinyWaitMakesOneAttempt(t *testing.T) {
	fixture.ForEachSemaphore(t, 1, func(z *fixture.Semaphores) {
		for _, wait := range []time.Duration{math.MinInt64, -1, 1, time.Millisecond - 1} {
			h, err := z.Mine.TryAcquire(z.Ctx(), 1, wait, 0)
			z.WantError("TryAcquire with a wait of "+wait.String(), err, nil)
			z.WantError("Do without a permit", z.Other.Do(z.Ctx(), 1, func(context.Context) error { return nil }, holdfast.WithWait(wait)), holdfast.ErrNotAcquired)
			if h != nil {
				z.MustUnlock(h)
			}
		}
	})
}
