package network

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Redis executes a re-entry after its caller has given up and the rollback has run. The
// rollback must be repeated, or the owner's hold count stays too high.
func TestAReentryThatIsExecutedAfterItsRollbackIsRolledBackAgain(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		monitor := z.Server.Monitor(t)
		gate := make(chan struct{})
		z.InjectFaults("rlock.acquire", faultproxy.GateRequest(gate))
		_, err := z.Lock.TryLock(outer.Context(z.Ctx()), 0, 0)
		z.WantRefusal("re-entry", err)
		rollback := fmt.Sprintf(`lua "HGET" "orders" %q`, outer.Owner())
		redistest.Eventually(z, fixture.Timeout, "the rollback is executed", func() bool { return slices.Contains(monitor(), rollback) })
		close(gate)
		reentry := fmt.Sprintf(`lua "HSET" "orders" %q "2"`, outer.Owner())
		redistest.Eventually(z, fixture.Timeout, "the re-entry is executed", func() bool { return slices.Contains(monitor(), reentry) })
		redistest.Eventually(z, 2*time.Second, "the count is 1 again", func() bool { return z.Owners()[outer.Owner()] == "1" })
		z.MustUnlock(outer)
		z.AwaitFree(fixture.Slack)
	})
}

// The holder is notified of a ForceUnlock while an inner Unlock is in flight. That Unlock
// and both holds report ErrLost.
func TestAForceUnlockDuringAnInnerUnlockIsReportedAsALoss(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		z.AwaitClientChannels(1)
		gate, result := make(chan struct{}), make(chan error, 1)
		z.InjectFaults("rlock.release", faultproxy.GateRequest(gate))
		ctx := z.Ctx()
		go func() { result <- inner.Unlock(ctx) }() // ends with the gate
		redistest.Eventually(t, fixture.Timeout, "the Unlock is in flight", func() bool { return len(z.Proxy.Log()) > 0 })
		if _, err := z.Other.ForceUnlock(z.Ctx()); err != nil {
			t.Fatal(err)
		}
		z.Await(fixture.Timeout, "the outer hold is lost", outer.Done())
		close(gate)
		z.WantError("inner Unlock", <-result, holdfast.ErrLost)
		z.WantError("inner", inner.Err(), holdfast.ErrLost)
		z.WantError("outer", outer.Err(), holdfast.ErrLost)
	})
}

// The reply to an acquire never arrives, and go-redis would wait for it forever. The
// client sends a duplicate with the same owner on another connection, and one Unlock
// frees the lock.
func TestLockRetriesAnOverdueAcquireWithoutAReadTimeout(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.RDB = z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = -1 })
		z.Client = z.NewClient(z.RDB)
		z.Lock = z.Client.RLock("orders")
		z.WarmUp()
		never := make(chan struct{})
		defer close(never)
		z.InjectFault(faultproxy.Gate(never))
		w := fixture.StartWaiter(z.Ctx(), z.Lock)
		redistest.Eventually(z, fixture.Timeout, "the first acquire is executed", func() bool { return len(z.Owners()) > 0 })
		first := z.Owners()
		z.Await(2*time.Second, "the waiter has the lock", w.Done)
		if w.Err != nil {
			z.Fatal(w.Err)
		}
		if _, same := first[w.Hold.Owner()]; !same {
			z.Errorf("Owner: got %s, want that of the first send: %v", w.Hold.Owner(), first)
		}
		z.WantCount(w.Hold, "1")
		z.MustUnlock(w.Hold)
		z.AwaitFree(time.Second)
	})
}

// A late reply does not extend the hold: it ends within one lease of the send, and Unlock
// returns ErrLost. If the reply arrives after the lease, the acquire fails and the lock
// is free.
func TestAFixedLeaseStartsWhenTheAcquireIsSent(t *testing.T) {
	t.Parallel()
	const lease = 2 * time.Second
	for _, delay := range []time.Duration{lease * 9 / 10, lease * 11 / 10} {
		redistest.RunVirtual(t, delay.String(), func(t *testing.T) {
			z := fixture.New(t)
			lock := clientWithLongReadTimeout(z).RLock("orders")
			z.InjectFaults("rlock.acquire", faultproxy.DelayReply(delay))
			start := time.Now()
			h, err := lock.TryLock(z.Ctx(), 0, lease)
			if delay > lease {
				z.WantRefusal("TryLock", err, "after the lease")
				z.AwaitFree(fixture.Slack)
				return
			}
			if err != nil {
				z.Fatal(err)
			}
			<-h.Done()
			if held := time.Since(start); held > lease {
				z.Errorf("the hold ended %v after the send, want at most %v", held, lease)
			}
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		})
	}
}

// The reply to one renewal is half a lease late, and all later renewals are lost. The
// hold lasts for one lease from the send of that renewal, not from its reply.
func TestASlowRenewalExtendsTheHoldFromWhenItWasSent(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * time.Second
		z := fixture.New(t)
		start := time.Now()
		h := z.MustLock(clientWithLongReadTimeout(z, holdfast.WithWatchdogTimeout(lease)).RLock("orders"))
		first := true
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			switch {
			case !c.Runs("rlock.renew"):
				return faultproxy.Pass
			case first:
				first = false
				return faultproxy.DelayReply(lease / 2)
			default:
				return faultproxy.DropRequest
			}
		})
		z.Await(2*lease, "the hold is lost", h.Done())
		lost := time.Now()
		renewed := z.Proxy.Log()[0].At // when it was executed, just after it was sent
		if trusted := lost.Sub(renewed); trusted > lease {
			z.Errorf("the hold ended %v after the renewal, want at most %v", trusted, lease)
		}
		if held := lost.Sub(start); held < lease+lease/10 {
			z.Errorf("the hold lasted %v, want the renewal to extend it beyond %v", held, lease)
		}
		z.WantError("Err", h.Err(), holdfast.ErrLost)
	})
}

// clientWithLongReadTimeout returns a client behind the proxy with a read timeout of 5 s.
func clientWithLongReadTimeout(z *fixture.Env, opts ...holdfast.Option) *holdfast.Client {
	z.Helper()
	c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 5 * time.Second }), opts...)
	if _, err := c.RLock("warm-up").IsLocked(z.Ctx()); err != nil {
		z.Fatal(err)
	}
	return c
}

// Neither the release nor a renewal reaches Redis until the lease has expired. The work
// ended while the hold was trusted, so Unlock must not report a loss.
func TestALeaseThatExpiresDuringUnlockIsNotALoss(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		h, deliver := z.MustLock(z.Lock), make(chan struct{})
		z.Proxy.Decide(func(faultproxy.Command) faultproxy.Decision { return faultproxy.GateRequest(deliver) })
		unlocked := make(chan error, 1)
		go func() { unlocked <- h.Unlock(z.Context()) }()

		time.Sleep(fixture.ShortLease + 5*time.Millisecond)
		if z.Exists("orders") {
			z.Error("the lock still exists after its lease, want it to have expired")
		}
		close(deliver)
		z.WantError("Unlock", redistest.Await(z, fixture.Timeout, "Unlock returns", unlocked), nil)
		z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}
