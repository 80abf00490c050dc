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

// least is a minimum hold that a test can wait for.
const least = 1500 * time.Millisecond

// keptUntil fails the test if another client gets the lock before that, or if it is not free soon after.
func keptUntil(z *fixture.Env, until time.Time) {
	z.Helper()
	h, err := z.Other.TryLock(z.Ctx(), fixture.Timeout, 0)
	if err != nil {
		z.Fatalf("TryLock: %v", err)
	}
	if early := time.Until(until); early > 0 {
		z.Errorf("another client had the lock %v too early", early)
	} else if early < -5*time.Second-fixture.Slack { // the waiters of a fair lock ask as often as that
		z.Errorf("the lock was free %v too late", -early)
	}
	z.MustUnlock(h)
}

func TestMinHoldOutlivesUnlock(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		h := z.MustLock(z.Lock, holdfast.WithMinHold(least))
		z.MustUnlock(h)
		z.WantWithin(0, "Unlock", start)
		z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantError("an attempt of the same client", err, holdfast.ErrNotAcquired)
		keptUntil(z, start.Add(least))
	})
}

func TestMinHoldOfWorkThatTakesLonger(t *testing.T) {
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

// A first lease that is shorter than the minimum would have a killed holder's tick run twice.
func TestMinHoldOfAHolderThatDies(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		z.MustLock(z.Lock, holdfast.WithMinHold(least))
		_ = z.Client.Close() // renews nothing any more, and releases nothing
		keptUntil(z, start.Add(least))
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// Whatever becomes of the commands of an Unlock, the lock is kept for its time, and free after it.
func TestHazardUnlockOfAMinHoldIsLost(t *testing.T) {
	onEachLossOfSingles(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		start := time.Now()
		h := z.MustLock(z.Lock, holdfast.WithMinHold(least))
		z.InjectFault(d)
		z.MustUnlock(h)
		keptUntil(z, start.Add(least))
	})
}

func TestHazardUnlockOfAMinHoldIsNeverAnswered(t *testing.T) {
	onEachLossOfSingles(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		start := time.Now()
		h := z.MustLock(z.Lock, holdfast.WithMinHold(least))
		z.InjectFaults("rlock.pass_on", d)
		ctx, cancel := context.WithTimeout(z.Ctx(), least/3)
		defer cancel()
		z.WantError("Unlock", h.Unlock(ctx), holdfast.ErrUnavailable)
		keptUntil(z, start.Add(least))
	})
}

func TestMinHoldIsOneOfTheOwner(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()), holdfast.WithMinHold(least))
		z.WantError("re-entry", err, nil)
		z.MustUnlock(inner)
		z.MustUnlock(outer)
		keptUntil(z, start.Add(least))
	})
}

func TestForceUnlockEndsAMinHold(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		z.MustUnlock(z.MustLock(z.Lock, holdfast.WithMinHold(time.Minute)))
		if freed, err := z.Other.ForceUnlock(z.Ctx()); !freed || err != nil {
			z.Errorf("ForceUnlock: got %v %v, want true", freed, err)
		}
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// Members that a multi lock got in vain are free at once; those of its holds are kept.
func TestMinHoldOfAMultiLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		multi := z.Client.MultiLock(z.Client.RLock("orders"), z.Client.FencedLock("stock"), z.Client.FairLock("users"))
		direct := z.DirectClient()
		users := z.MustLock(direct.FairLock("users"))
		_, err := multi.Lock(z.Ctx(), holdfast.WithWait(fixture.Slack), holdfast.WithMinHold(time.Minute))
		z.WantError("an attempt while one member is taken", err, holdfast.ErrNotAcquired)
		z.AwaitFree(fixture.Slack)
		z.MustUnlock(users)

		start := time.Now()
		z.MustUnlock(z.MustLock(multi, holdfast.WithMinHold(least)))
		for _, l := range []holdfast.Lock{direct.RLock("orders"), direct.FencedLock("stock"), direct.FairLock("users")} {
			z.Other = l
			keptUntil(z, start.Add(least))
		}
	})
}

func TestMinHoldOfAQuorumLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		red := z.Client.RedLock(z.Lock, z.DirectClient().RLock("orders"), z.DirectClient().RLock("orders"))
		for _, l := range []holdfast.Lock{red, z.Client.MultiLock(z.Client.RLock("stock"), red)} {
			_, err := l.Lock(z.Ctx(), holdfast.WithMinHold(time.Second))
			z.WantRefusal("Lock", err, "WithMinHold")
		}
	})
}

// Three schedulers whose clocks differ run a job once a tick.
func TestMinHoldRunsAJobOnceATick(t *testing.T) {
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
				z.Errorf("tick %d: %d runs", n, count[n])
			}
		}
		if len(count) < ticks {
			z.Errorf("%d of %d ticks were run", len(count), ticks)
		}
	})
}
