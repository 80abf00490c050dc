package serverfaults

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Another client acquires the lock early. The first holder detects the loss at its next
// renewal, or at the end of a fixed lease, and its Unlock does not release the new
// holder's lock.
func TestAHoldIsLostIfTheServersClockJumpsPastItsLease(t *testing.T) {
	t.Parallel()
	const lease = 1500 * time.Millisecond
	for _, row := range []struct {
		name  string
		opts  []holdfast.AcquireOption
		bound time.Duration
	}{
		{"watchdog", nil, lease / 3},
		{"fixed lease", []holdfast.AcquireOption{holdfast.WithLease(lease)}, lease},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			server, clock := redistest.StartWithClock(t)
			z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(lease))
			h := z.MustLock(z.Lock, row.opts...)
			z.SetClock(clock, fixture.ClockJump)
			jumped := time.Now()
			other, err := z.Other.TryLock(z.Ctx(), 0, 10*time.Second)
			if err != nil {
				z.Fatalf("TryLock after the jump: %v", err)
			}
			z.Await(row.bound, "the hold is lost", h.Done())
			z.WantWithin(row.bound, "detecting the loss", jumped)
			z.WantError("the hold", h.Err(), holdfast.ErrLost)
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
			z.WantCount(other, "1")
			z.MustUnlock(other)
		})
	}
}

// The jump is shorter than the remaining lease, so the next renewal restores the lease.
// The hold stays valid, and another client cannot acquire the lock.
func TestAHoldSurvivesASmallForwardJumpOfTheServersClock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 3 * time.Second
		server, clock := redistest.StartWithClock(t)
		z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(lease))
		h := z.MustLock(z.Lock)
		z.SetClock(clock, lease/2) // the renewal is due after a third of the lease
		_, err := z.Other.TryLock(z.Ctx(), lease*2/3, 0)
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.WantError("the hold", h.Err(), nil)
		z.MustUnlock(h)
		z.AwaitFree(fixture.Slack)
	})
}

// The hold is still renewed, and its release still wakes the waiter.
func TestABackwardJumpOfTheServersClockAffectsNeitherHolderNorWaiter(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server, clock := redistest.StartWithClock(t)
		z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h := z.MustLock(z.Lock)
		w := z.StartSubscribedWaiter(z.Other)
		z.SetClock(clock, -fixture.ClockJump)
		select {
		case <-h.Done():
			z.Errorf("the hold ended with %v, want it renewed", h.Err())
		case <-time.After(2 * fixture.ShortLease):
		}
		z.WantCount(h, "1")
		z.MustUnlock(h)
		z.AwaitAndUnlock(fixture.Slack, w)
		z.AwaitFree(fixture.Slack)
	})
}

// The lock stays for its lease plus the size of the jump. ForceUnlock releases it, and
// wakes the waiter.
func TestABackwardJumpOfTheServersClockProlongsADeadHoldersLock(t *testing.T) {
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
			z.Errorf("Lock returned %v before the prolonged lease expired, want it to wait", w.Err)
		case <-time.After(2 * fixture.ShortLease): // without the jump, the lease would have expired
		}
		ttl, err := z.Other.RemainingTTL(z.Ctx())
		if err != nil || ttl <= fixture.ClockJump-3*time.Second || ttl > fixture.ClockJump+fixture.ShortLease {
			z.Errorf("RemainingTTL: got %v, %v, want the rest of %v", ttl, err, fixture.ClockJump+fixture.ShortLease)
		}
		if freed, err := z.Other.ForceUnlock(z.Ctx()); err != nil || !freed {
			z.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
		}
		z.AwaitAndUnlock(fixture.Slack, w)
	})
}
