package serverfaults

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The server's clock jumps forward over the end of a lease: somebody else gets the lock
// early, and the holder is told at its next renewal. One with a lease of its own is told
// when it asks, or at the end of its window. Nobody takes the new owner's lock away.
func TestHazardServerClockJumpsForward(t *testing.T) {
	t.Parallel()
	const lease = 1500 * time.Millisecond
	for _, row := range []struct {
		name  string
		opts  []holdfast.AcquireOption
		bound time.Duration
	}{
		{"watchdog", nil, lease / 3},
		{"a lease of its own", []holdfast.AcquireOption{holdfast.WithLease(lease)}, lease},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			server, clock := redistest.StartWithClock(t)
			z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(lease))
			h := z.MustLock(z.Lock, row.opts...)
			z.SetClock(clock, fixture.ClockJump)
			jumped := time.Now()
			theirs, err := z.Other.TryLock(z.Ctx(), 0, 10*time.Second)
			if err != nil {
				z.Fatalf("TryLock after the jump: %v", err)
			}
			z.Await(row.bound, "the hold is lost", h.Done())
			z.WantWithin(row.bound, "to learn of it", jumped)
			z.WantError("the hold", h.Err(), holdfast.ErrLost)
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
			z.WantCount(theirs, "1")
			z.MustUnlock(theirs)
		})
	}
}

// A jump forward by less than what is left of the lease is made good by the next renewal.
func TestHazardServerClockJumpsForwardALittle(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 3 * time.Second
		server, clock := redistest.StartWithClock(t)
		z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(lease))
		h := z.MustLock(z.Lock)
		z.SetClock(clock, lease/2) // renewed at a third
		_, err := z.Other.TryLock(z.Ctx(), lease*2/3, 0)
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.WantError("the hold", h.Err(), nil)
		z.MustUnlock(h)
		z.AwaitFree(fixture.Slack)
	})
}

// The server's clock jumps back: who holds goes on holding, and who waits is told by
// the message as ever.
func TestHazardServerClockJumpsBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server, clock := redistest.StartWithClock(t)
		z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h := z.MustLock(z.Lock)
		w := z.StartSubscribedWaiter(z.Other)
		z.SetClock(clock, -fixture.ClockJump)
		select {
		case <-h.Done():
			z.Errorf("the hold ended: %v", h.Err())
		case <-time.After(2 * fixture.ShortLease): // it is renewed meanwhile
		}
		z.WantCount(h, "1")
		z.MustUnlock(h)
		z.AwaitAndUnlock(fixture.Slack, w)
		z.AwaitFree(fixture.Slack)
	})
}

// A lock that nobody releases stays for as long as the clock jumped back, and its lease,
// unless somebody ends it by force.
func TestHazardHolderIsKilledAndServerClockJumpsBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server, clock := redistest.StartWithClock(t)
		z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		holder, crash := z.CrashableClient(holdfast.WithWatchdogTimeout(fixture.ShortLease))
		z.MustLock(holder.RLock("orders"))
		w := z.StartSubscribedWaiter(z.Lock)
		z.SetClock(clock, -fixture.ClockJump)
		crash()
		select {
		case <-w.Done:
			z.Errorf("the waiter came before the lease was over: %v", w.Err)
		case <-time.After(2 * fixture.ShortLease): // how long it would have been without the jump
		}
		ttl, err := z.Other.RemainingTTL(z.Ctx())
		if err != nil || ttl <= fixture.ClockJump-3*time.Second || ttl > fixture.ClockJump+fixture.ShortLease {
			z.Errorf("RemainingTTL: got %v %v, want what is left of %v", ttl, err, fixture.ClockJump+fixture.ShortLease)
		}
		if freed, err := z.Other.ForceUnlock(z.Ctx()); err != nil || !freed {
			z.Errorf("ForceUnlock: got %v %v, want true", freed, err)
		}
		z.AwaitAndUnlock(fixture.Slack, w)
	})
}
