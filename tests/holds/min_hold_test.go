package holds

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Unlock returns without waiting and ends the hold, but no client can acquire the lock
// until the minimum hold time has passed.
func TestMinHoldKeepsTheLockAfterUnlock(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		h := z.MustLock(z.Lock, holdfast.WithMinHold(minHold))
		z.MustUnlock(h)
		z.WantWithin(0, "Unlock", start)
		z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantError("an attempt of the same client", err, holdfast.ErrNotAcquired)
		wantLockedUntil(z, start.Add(minHold))
	})
}

// The hold excludes another client for three leases, long after its minimum hold time.
// Unlock then frees the lock without delay.
func TestAHoldThatOutlastsItsMinHoldIsRenewedAndReleasedNormally(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		h := z.MustLock(z.Lock, holdfast.WithMinHold(fixture.ShortLease/3))
		for range 3 {
			_, err := z.Other.TryLock(z.Ctx(), fixture.ShortLease, 0)
			z.WantError("an attempt while it is held", err, holdfast.ErrNotAcquired)
		}
		z.WantError("the hold", h.Err(), nil)
		z.MustUnlock(h)
		z.AwaitFree(fixture.Slack)
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// The first lease covers the minimum hold time, even if the watchdog timeout is shorter.
// Otherwise a scheduled job could run twice after its holder was killed.
func TestMinHoldKeepsTheLockOfAHolderThatDies(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		z.MustLock(z.Lock, holdfast.WithMinHold(minHold))
		_ = z.Client.Close() // stops the renewals, and releases nothing
		wantLockedUntil(z, start.Add(minHold))
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// The request or the reply of Unlock is lost once. The lock is still kept for the minimum
// hold time, and is free afterwards.
func TestMinHoldIsKeptIfUnlockIsRetried(t *testing.T) {
	forEachKindAndLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		start := time.Now()
		h := z.MustLock(z.Lock, holdfast.WithMinHold(minHold))
		z.InjectFault(d)
		z.MustUnlock(h)
		wantLockedUntil(z, start.Add(minHold))
	})
}

// Unlock fails with ErrUnavailable. The lock is still kept for the minimum hold time, and
// is free afterwards.
func TestMinHoldIsKeptIfUnlockIsNeverAnswered(t *testing.T) {
	forEachKindAndLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		start := time.Now()
		h := z.MustLock(z.Lock, holdfast.WithMinHold(minHold))
		z.InjectFaults("rlock.pass_on", d)
		ctx, cancel := context.WithTimeout(z.Ctx(), minHold/3)
		defer cancel()
		z.WantError("Unlock", h.Unlock(ctx), holdfast.ErrUnavailable)
		wantLockedUntil(z, start.Add(minHold))
	})
}

// Only the inner hold has WithMinHold. After both are unlocked, the lock is kept for that
// time, and is free afterwards.
func TestMinHoldOfAReentryAppliesToTheOutermostUnlock(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()), holdfast.WithMinHold(minHold))
		z.WantError("re-entry", err, nil)
		z.MustUnlock(inner)
		z.MustUnlock(outer)
		wantLockedUntil(z, start.Add(minHold))
	})
}

func TestForceUnlockEndsAMinHold(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		z.MustUnlock(z.MustLock(z.Lock, holdfast.WithMinHold(time.Minute)))
		if freed, err := z.Other.ForceUnlock(z.Ctx()); !freed || err != nil {
			z.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
		}
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// A failed acquire releases its members immediately. After a successful one, every member
// is kept for the minimum hold time.
func TestMinHoldAppliesToEachMemberOfAnAcquiredMultiLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		multi := z.Client.MultiLock(z.Client.RLock("orders"), z.Client.FencedLock("stock"), z.Client.FairLock("users"))
		direct := z.DirectClient()
		users := z.MustLock(direct.FairLock("users"))
		_, err := multi.Lock(z.Ctx(), holdfast.WithWait(fixture.Slack), holdfast.WithMinHold(time.Minute))
		z.WantError("an attempt while one member is held", err, holdfast.ErrNotAcquired)
		z.AwaitFree(fixture.Slack)
		z.MustUnlock(users)

		start := time.Now()
		z.MustUnlock(z.MustLock(multi, holdfast.WithMinHold(minHold)))
		members := []holdfast.Lock{direct.RLock("orders"), direct.FencedLock("stock"), direct.FairLock("users")}
		time.Sleep(time.Until(start.Add(minHold - fixture.Slack)))
		for _, l := range members {
			if locked, err := l.IsLocked(z.Ctx()); !locked || err != nil {
				z.Errorf("IsLocked of %s within the minimum hold time: got %v, %v, want true", l.Name(), locked, err)
			}
		}
		for _, l := range members {
			z.Other = l
			wantLockedUntil(z, start.Add(minHold))
		}
	})
}

// The error names WithMinHold, also if the quorum lock is a member of a multi lock.
func TestAQuorumLockRejectsMinHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		quorum := z.Client.RedLock(z.Lock, z.DirectClient().RLock("orders"), z.DirectClient().RLock("orders"))
		for _, l := range []holdfast.Lock{quorum, z.Client.MultiLock(z.Client.RLock("stock"), quorum)} {
			_, err := l.Lock(z.Ctx(), holdfast.WithMinHold(time.Second))
			z.WantRefusal("Lock", err, "WithMinHold")
		}
	})
}

// Three schedulers with slightly different clocks try to run a very short job at each
// tick. The minimum hold time keeps the later ones from running it again.
func TestMinHoldRunsAScheduledJobOncePerTick(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const tick, ticks = 400 * time.Millisecond, 10
		runs := make(chan int, 3*ticks)
		done := make(chan struct{})
		begin := time.Now().Add(fixture.Slack)
		for scheduler := range 3 {
			lock := z.DirectClient().RLock("orders")
			go func() { // ends after its ticks
				defer func() { done <- struct{}{} }()
				for n := range ticks {
					time.Sleep(time.Until(begin.Add(time.Duration(n)*tick + time.Duration(scheduler)*tick/8)))
					_ = lock.Do(z.Ctx(), func(context.Context) error { runs <- n; return nil }, holdfast.WithWait(0), holdfast.WithMinHold(tick/2))
				}
			}()
		}
		for range 3 {
			<-done
		}
		close(runs)
		count := map[int]int{}
		for n := range runs {
			if count[n]++; count[n] > 1 {
				z.Errorf("tick %d: got %d runs, want 1", n, count[n])
			}
		}
		if len(count) < ticks {
			z.Errorf("got runs in %d ticks, want %d", len(count), ticks)
		}
	})
}
