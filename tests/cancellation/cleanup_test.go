package cancellation

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// delayScripts delays each script on its way to Redis, so that the test's own commands
// overtake whatever a call has left to the background.
func delayScripts(z *fixture.Env, d time.Duration) {
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name != "EVALSHA" {
			return faultproxy.Pass
		}
		open := make(chan struct{})
		time.AfterFunc(d, func() { close(open) })
		return faultproxy.GateRequest(open)
	})
}

// When a call times out or is canceled, its fair queue entry or writer's mark is gone by
// the time it returns. If Redis is unresponsive, the call waits at most 100 ms for that
// cleanup, which then finishes in the background.
func TestCallerThatGivesUpLeavesNoWaiterState(t *testing.T) {
	t.Parallel()
	const delay, cleanupLimit = 10 * time.Millisecond, 100 * time.Millisecond
	type lockFunc func(*holdfast.Client) holdfast.Lock
	fair := func(c *holdfast.Client) holdfast.Lock { return c.FairLock("orders") }
	read := func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock("orders").ReadLock() }
	write := func(c *holdfast.Client) holdfast.Lock { return c.ReadWriteLock("orders").WriteLock() }
	polling := func(c *holdfast.Client) holdfast.Lock {
		return c.ReadWriteLock("orders", holdfast.WithPolling(func() backoff.BackOff {
			return backoff.NewConstantBackOff(time.Second)
		})).WriteLock()
	}
	multi := func(member lockFunc) lockFunc {
		return func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(member(c), c.RLock("stock")) }
	}
	for name, test := range map[string]struct{ holder, waiter lockFunc }{
		"fair":           {fair, fair},
		"writer":         {read, write},
		"polling writer": {read, polling},
		"fair member":    {fair, multi(fair)},
		"writer member":  {read, multi(write)},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			z.MustLock(test.holder(z.DirectClient()))
			lock := test.waiter(z.Client)
			wantNoState := func(when string) {
				t.Helper()
				state := []string{keys.Queue("orders"), keys.Timeout("orders"), keys.WaitingWriters("orders")}
				for range 2 { // an attempt may still be in flight
					if i := slices.IndexFunc(state, z.Exists); i >= 0 {
						t.Errorf("%s: got key %s, want none", when, state[i])
					}
					time.Sleep(delay / 2)
				}
			}
			delayScripts(z, delay)

			start := time.Now()
			_, err := lock.TryLock(z.Ctx(), 200*time.Millisecond, 0)
			z.WantError("TryLock", err, holdfast.ErrNotAcquired)
			if got, want := time.Since(start), 200*time.Millisecond+2*delay; got > want {
				t.Errorf("TryLock: got %v, want at most %v", got, want)
			}
			wantNoState("after the timeout")

			// Cancel during the first attempt, during the second one, and while waiting.
			for _, after := range []time.Duration{delay / 2, 3 * delay / 2, 20 * delay} {
				ctx, cancel := context.WithCancel(z.Ctx())
				time.AfterFunc(after, cancel)
				_, err = lock.Lock(ctx)
				z.WantError("Lock", err, context.Canceled)
				wantNoState("canceled after " + after.String())
			}

			start = time.Now()
			time.AfterFunc(100*time.Millisecond, func() { z.Proxy.BlackHole(true) })
			_, err = lock.TryLock(z.Ctx(), 200*time.Millisecond, 0)
			z.WantError("TryLock while Redis is unresponsive", err, holdfast.ErrNotAcquired)
			if got, want := time.Since(start), 200*time.Millisecond+cleanupLimit; got > want {
				t.Errorf("TryLock while Redis is unresponsive: got %v, want at most %v", got, want)
			}
			z.Proxy.BlackHole(false)
			time.Sleep(time.Second)
			wantNoState("after Redis has recovered")
		})
	}
}

// One member is free and the other is busy. The free one is released before TryLock
// returns, and not in the background.
func TestFailedMultiLockHasReleasedItsMembers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustLock(z.DirectClient().RLock("stock"))
		// Members of different clients are acquired one after the other.
		busy := z.NewClient(z.Dial(z.Proxy.Addr())).RLock("stock")
		delayScripts(z, 10*time.Millisecond)
		_, err := z.Client.MultiLock(z.Lock, busy).TryLock(z.Ctx(), 0, 0)
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
		if got := z.Owners(); len(got) > 0 {
			t.Errorf("owners of the free member: got %v, want none", got)
		}
	})
}

// A caller of a fair lock times out, and the removal of its queue entry fails for twice
// the requested lock lease. The entry outlives that lease, so the client must keep
// retrying, and empty the queue once the fault ends.
func TestQueueCleanupIsRetriedForTheWaiterLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustLock(z.DirectClient().FairLock("orders"))
		z.InjectFaults("fairlock.release", faultproxy.ResetBefore)
		_, err := z.Client.FairLock("orders").TryLock(z.Ctx(), fixture.Slack, fixture.ShortLease)
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
		time.Sleep(2 * fixture.ShortLease)
		z.Proxy.Decide(nil)
		redistest.Eventually(t, 2*time.Second, "the queue is empty", func() bool {
			return !z.Exists(keys.Queue("orders"))
		})
	})
}
