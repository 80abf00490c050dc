package replication

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// forEachTransfer runs test for every lock type with transfers, after a promotion that has kept a
// token's lock. takeUp belongs to a new process, which does not know of the grace period.
func forEachTransfer(t *testing.T, test func(s *switchover, takeUp fixture.AcquireFunc)) {
	t.Parallel()
	for name, open := range map[string]func(*holdfast.Client) holdfast.Lock{
		"plain":  func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") },
		"fair":   func(c *holdfast.Client) holdfast.Lock { return c.FairLock("orders") },
		"fenced": func(c *holdfast.Client) holdfast.Lock { return c.FencedLock("orders") },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchoverWith(t)
			token, err := holdfast.GiveAway(s.Ctx(), s.MustLock(open(s.newProcess())), time.Hour)
			s.WantError("GiveAway", err, nil)
			losses["promotion"](s)()
			lock := open(s.newProcess())
			test(s, func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
				return holdfast.TakeUp(ctx, lock, token, opts...)
			})
		})
	}
}

// The lease is far shorter than the period.
func TestTakeUpKeepsTheLockThroughAGracePeriod(t *testing.T) {
	forEachTransfer(t, func(s *switchover, takeUp fixture.AcquireFunc) {
		start := time.Now()
		w := s.StartAcquire(takeUp, holdfast.WithLease(600*time.Millisecond))
		if wantReturnAfter(s.Env, w, start, fixture.Grace, nil); w.Err != nil {
			return
		}
		s.WantCount(w.Hold, "1")
		s.MustUnlock(w.Hold)
		_, err := takeUp(s.Ctx())
		s.WantError("a second TakeUp", err, holdfast.ErrLost)
		s.AwaitFree(0)
	})
}

func TestATakeUpThatGivesUpLeavesTheTokenValid(t *testing.T) {
	forEachTransfer(t, func(s *switchover, takeUp fixture.AcquireFunc) {
		_, err := withTimeout(takeUp, 2*time.Second)(s.Ctx(), holdfast.WithLease(time.Second))
		wantUnavailable(s.Env, "a deadline within the period", err, "failover grace period")
		ctx, cancel := context.WithCancel(s.Ctx())
		time.AfterFunc(time.Second, cancel)
		_, err = takeUp(ctx)
		s.WantError("a canceled call", err, context.Canceled)
		time.Sleep(2 * fixture.Grace)
		h := s.MustAcquire(takeUp)
		time.Sleep(time.Minute) // no rollback affects the hold
		s.MustUnlock(h)
	})
}

// The client knows of the period, so it sends nothing unless the token would expire in it.
func TestAWaitingTakeUpKeepsTheLeaseOfItsToken(t *testing.T) {
	t.Parallel()
	for _, lease := range []time.Duration{3 * time.Second, time.Hour} {
		redistest.RunVirtual(t, lease.String(), func(t *testing.T) {
			s := newSwitchoverWith(t)
			client := s.newProcess()
			token, err := holdfast.GiveAway(s.Ctx(), s.MustLock(client.RLock("orders")), lease)
			s.WantError("GiveAway", err, nil)
			losses["promotion"](s)()
			_, err = withTimeout(client.RLock("other orders").Lock, 100*time.Millisecond)(s.Ctx())
			wantUnavailable(s.Env, "another lock", err, "failover grace period")
			w := s.StartAcquire(func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
				return holdfast.TakeUp(ctx, client.RLock("orders"), token)
			})
			time.Sleep(time.Second)
			if got := s.TTL(); got < lease-2*time.Second {
				t.Errorf("got a TTL of %v, want the token's lease of %v", got, lease)
			}
			s.AwaitAndUnlock(fixture.Grace, w)
		})
	}
}

func TestATakeUpThatMeetsARecoveryDelayLeavesTheTokenValid(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, fixture.WithDelay)
		awaitRecovery(z)
		token, err := holdfast.GiveAway(z.Ctx(), z.MustLock(z.Lock), time.Hour)
		z.WantError("GiveAway", err, nil)
		z.Exec("DEL", fixture.MarkerKey)
		_, err = holdfast.TakeUp(z.Ctx(), z.Lock, token)
		wantUnavailable(z, "TakeUp", err, "recovery delay")
		time.Sleep(fixture.RecoveryDelay + time.Second)
		_, err = holdfast.TakeUp(z.Ctx(), z.Lock, token)
		z.WantError("TakeUp after the delay", err, nil)
	})
}
