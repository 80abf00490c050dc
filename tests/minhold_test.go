package tests

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// least is a minimum hold that a test can wait for.
const least = 1500 * time.Millisecond

// keptUntil fails the test if another client gets the lock before that, or if it is not free soon after.
func (z *hazard) keptUntil(until time.Time) {
	z.Helper()
	h, err := z.other.TryLock(z.ctx(), patience, 0)
	if err != nil {
		z.Fatalf("TryLock: %v", err)
	}
	if early := time.Until(until); early > 0 {
		z.Errorf("another client had the lock %v too early", early)
	} else if early < -5*time.Second-slack { // the waiters of a fair lock ask as often as that
		z.Errorf("the lock was free %v too late", -early)
	}
	z.mustUnlock(h)
}

func TestMinHoldOutlivesUnlock(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		start := time.Now()
		h := z.mustLock(z.lock, holdfast.WithMinHold(least))
		z.mustUnlock(h)
		z.wantWithin(0, "Unlock", start)
		z.want("Err", h.Err(), holdfast.ErrUnlocked)
		z.want("a second Unlock", h.Unlock(z.ctx()), nil)
		_, err := z.lock.TryLock(z.ctx(), 0, 0)
		z.want("an attempt of the same client", err, holdfast.ErrNotAcquired)
		z.keptUntil(start.Add(least))
	})
}

func TestMinHoldOfWorkThatTakesLonger(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		h := z.mustLock(z.lock, holdfast.WithMinHold(shortLease/3))
		for range 3 {
			_, err := z.other.TryLock(z.ctx(), shortLease, 0)
			z.want("an attempt while it is held", err, holdfast.ErrNotAcquired)
		}
		z.want("the hold", h.Err(), nil)
		z.mustUnlock(h)
		z.freeWithin(slack)
	}, holdfast.WithWatchdogTimeout(shortLease))
}

// A first lease that is shorter than the minimum would have a killed holder's tick run twice.
func TestMinHoldOfAHolderThatDies(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		start := time.Now()
		z.mustLock(z.lock, holdfast.WithMinHold(least))
		_ = z.client.Close() // renews nothing any more, and releases nothing
		z.keptUntil(start.Add(least))
	}, holdfast.WithWatchdogTimeout(shortLease))
}

// Whatever becomes of the commands of an Unlock, the lock is kept for its time, and free after it.
func TestHazardUnlockOfAMinHoldIsLost(t *testing.T) {
	onEachLossOfSingles(t, func(z *hazard, d faultproxy.Decision, _ bool) {
		start := time.Now()
		h := z.mustLock(z.lock, holdfast.WithMinHold(least))
		z.spoil(d)
		z.mustUnlock(h)
		z.keptUntil(start.Add(least))
	})
}

func TestHazardUnlockOfAMinHoldIsNeverAnswered(t *testing.T) {
	onEachLossOfSingles(t, func(z *hazard, d faultproxy.Decision, _ bool) {
		start := time.Now()
		h := z.mustLock(z.lock, holdfast.WithMinHold(least))
		z.spoilAll("rlock.pass_on", d)
		ctx, cancel := context.WithTimeout(z.ctx(), least/3)
		defer cancel()
		z.want("Unlock", h.Unlock(ctx), holdfast.ErrUnavailable)
		z.keptUntil(start.Add(least))
	})
}

func TestMinHoldIsOneOfTheOwner(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		start := time.Now()
		outer := z.mustLock(z.lock)
		inner, err := z.lock.Lock(outer.Context(z.ctx()), holdfast.WithMinHold(least))
		z.want("re-entry", err, nil)
		z.mustUnlock(inner)
		z.mustUnlock(outer)
		z.keptUntil(start.Add(least))
	})
}

func TestForceUnlockEndsAMinHold(t *testing.T) {
	onEachSingle(t, func(z *hazard, _ single) {
		z.mustUnlock(z.mustLock(z.lock, holdfast.WithMinHold(time.Minute)))
		if freed, err := z.other.ForceUnlock(z.ctx()); !freed || err != nil {
			z.Errorf("ForceUnlock: got %v %v, want true", freed, err)
		}
		z.gets(slack, wait(z.ctx(), z.other))
	})
}

// Members that a multi lock got in vain are free at once; those of its holds are kept.
func TestMinHoldOfAMultiLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		multi := z.client.MultiLock(z.client.RLock("orders"), z.client.FencedLock("stock"), z.client.FairLock("users"))
		direct := z.direct()
		users := z.mustLock(direct.FairLock("users"))
		_, err := multi.Lock(z.ctx(), holdfast.WithWait(slack), holdfast.WithMinHold(time.Minute))
		z.want("an attempt while one member is taken", err, holdfast.ErrNotAcquired)
		z.freeWithin(slack)
		z.mustUnlock(users)

		start := time.Now()
		z.mustUnlock(z.mustLock(multi, holdfast.WithMinHold(least)))
		for _, l := range []holdfast.Lock{direct.RLock("orders"), direct.FencedLock("stock"), direct.FairLock("users")} {
			z.other = l
			z.keptUntil(start.Add(least))
		}
	})
}

func TestMinHoldOfAQuorumLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		red := z.client.RedLock(z.lock, z.direct().RLock("orders"), z.direct().RLock("orders"))
		for _, l := range []holdfast.Lock{red, z.client.MultiLock(z.client.RLock("stock"), red)} {
			_, err := l.Lock(z.ctx(), holdfast.WithMinHold(time.Second))
			z.wantSaid("Lock", err, "WithMinHold")
		}
	})
}

// Three schedulers whose clocks differ run a job once a tick.
func TestMinHoldRunsAJobOnceATick(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		const tick, ticks = 400 * time.Millisecond, 10
		runs := make(chan int, 3*ticks)
		done := make(chan struct{})
		begin := time.Now().Add(slack)
		for scheduler := range 3 {
			lock := z.direct().RLock("orders")
			go func() { // ends after its ticks
				defer func() { done <- struct{}{} }()
				for n := range ticks {
					time.Sleep(time.Until(begin.Add(time.Duration(n)*tick + time.Duration(scheduler)*tick/8)))
					_ = lock.Do(z.ctx(), func(context.Context) error { runs <- n; return nil }, holdfast.WithWait(0), holdfast.WithMinHold(tick/2))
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
