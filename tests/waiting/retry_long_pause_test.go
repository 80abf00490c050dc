package waiting

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// In these tests, a patient call is in a long pause of its retry policy.

const longPause = 20 * time.Second

var (
	withLongPauses = holdfast.WithRetry(pauses(1, longPause))
	retryingTypes  = append([]string{"rate limiter"}, allTypes...)
)

// use acquires "orders" as the given type in the background, and releases it immediately.
func (p *process) use(z *fixture.Env, kind string, wait time.Duration) *fixture.Waiter {
	return z.StartAcquire(func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
		if kind == "rate limiter" {
			return nil, p.clients[0].RateLimiter("orders", 100, time.Second).TryAcquire(ctx, 1, wait)
		}
		h, err := p.open(kind)(ctx, holdfast.WithWait(wait))
		if err == nil {
			err = h.Unlock(ctx)
		}
		return nil, err
	})
}

func wantSuccess(z *fixture.Env, calls ...*fixture.Waiter) {
	z.Helper()
	for _, w := range calls {
		<-w.Done
		z.WantError("the call", w.Err, nil)
	}
}

func TestALongPauseDoesNotDelayACallAfterTheOutage(t *testing.T) {
	forEachType(t, retryingTypes, func(z *fixture.Env, kind string) {
		p := newProcess(z, 0, withLongPauses)
		p.down.Store(2)
		patient := p.use(z, kind, time.Hour)
		time.Sleep(5 * time.Second)
		p.down.Store(0)
		wantSuccess(z, p.use(z, kind, 200*time.Millisecond), patient)
	})
}

// The attempts for the follower use up neither call's policy.
func TestALongPauseDoesNotHideTheRecoveryFromAFollower(t *testing.T) {
	kinds := []string{"plain", "read", "write", "semaphore", "quorum", "rate limiter"}
	forEachType(t, kinds, func(z *fixture.Env, kind string) {
		p := newProcess(z, 0, withLongPauses)
		p.down.Store(2)
		patient := p.use(z, kind, time.Hour)
		time.Sleep(time.Second)
		follower := p.use(z, kind, 7*time.Second)
		time.Sleep(5 * time.Second)
		p.down.Store(0)
		wantSuccess(z, follower, patient)
	})
}

// The patient call has a place in a queue in Redis when its attempt fails.
func TestALongPauseDoesNotBlockOtherClients(t *testing.T) {
	forEachType(t, allTypes, func(z *fixture.Env, kind string) {
		holder, p := occupy(z, kind), newProcess(z, 0, withLongPauses)
		patient := p.use(z, kind, time.Hour)
		time.Sleep(time.Second)
		p.down.Store(2)
		z.MustUnlock(holder)
		time.Sleep(100 * time.Millisecond)
		p.down.Store(0)
		wantSuccess(z, newProcess(z, 0).use(z, kind, 2*time.Second), patient)
	})
}

// The multi lock collects its members. It keeps "a" for as long as "orders" changes hands.
func TestALongPauseOfAMultiLockDoesNotBlockItsMembers(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		p, other := newProcess(z, 0, withLongPauses), newProcess(z, 0).clients[0]
		c, a, orders := p.clients[0], other.RLock("a"), other.RLock("orders")
		first := z.MustLock(a)
		patient := z.StartAcquire(func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return nil, c.MultiLock(c.RLock("a"), c.RLock("orders")).Do(ctx, func(context.Context) error { return nil })
		})
		time.Sleep(time.Second)
		second := z.MustLock(orders)
		z.MustUnlock(first)
		time.Sleep(5 * time.Millisecond) // a failed probe of the holder would make it back off
		if !z.Exists("a") {
			z.Fatal(`got "a" free, want the multi lock to keep it`)
		}
		p.down.Store(1)
		z.MustUnlock(second)
		time.Sleep(time.Millisecond)
		p.down.Store(0)
		bystander := z.StartAcquire(a.Lock, holdfast.WithWait(3*time.Second))
		for start := time.Now(); time.Since(start) < 3*time.Second; time.Sleep(time.Millisecond) {
			_ = orders.Do(z.Ctx(), func(context.Context) error {
				time.Sleep(100 * time.Millisecond)
				return nil
			}, holdfast.WithWait(0)) // fails only during the multi lock's turn
		}
		z.AwaitAndUnlock(time.Second, bystander)
		wantSuccess(z, patient)
	})
}

func TestALongPauseOfAReentryDoesNotBlockItsOwner(t *testing.T) {
	forEachType(t, []string{"plain", "multi", "quorum"}, func(z *fixture.Env, kind string) {
		p := newProcess(z, 0, withLongPauses)
		acquire := p.open(kind)
		outer := z.MustAcquire(acquire, holdfast.WithLease(time.Hour))
		reenter := func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
			h, err := acquire(outer.Context(ctx), opts...)
			if err != nil {
				return nil, err
			}
			return h, h.Unlock(ctx) // which admits the other reentry
		}
		p.down.Store(2)
		patient := z.StartAcquire(reenter)
		time.Sleep(time.Second)
		p.down.Store(0)
		wantSuccess(z, z.StartAcquire(reenter, holdfast.WithWait(2*time.Second)), patient)
	})
}

func TestALongPauseIsInterruptedOnlyForOtherCalls(t *testing.T) {
	forEachType(t, []string{"plain", "quorum", "rate limiter"}, func(z *fixture.Env, kind string) {
		p := newProcess(z, 0, withLongPauses)
		wantCommands := func(most int64) {
			z.Helper()
			time.Sleep(time.Second)
			p.failed.Store(0)
			if time.Sleep(6 * time.Second); p.failed.Load() > most {
				z.Errorf("got %d commands in 6s, want at most %d", p.failed.Load(), most)
			}
		}
		p.down.Store(2)
		start, patient := time.Now(), p.use(z, kind, time.Hour)
		wantCommands(0)
		for range 10 {
			p.use(z, kind, 8*time.Second)
		}
		wantCommands(2 * 4) // four attempts, on two servers for a quorum lock
		wantFailure(z, patient, holdfast.ErrUnavailable, start, longPause, longPause+time.Second)
	})
}
