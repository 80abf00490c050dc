package tests

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// forAcquirers runs test in virtual time for each lock type, with a recovery delay.
func forAcquirers(t *testing.T, test func(z *hazard, open acquirer)) {
	t.Parallel()
	for name, open := range acquirers {
		redistest.RunVirtual(t, name, func(t *testing.T) { test(newHazard(t, withDelay), open) })
	}
}

// awaitRecovery starts the marker and sleeps through the delay.
func (z *hazard) awaitRecovery() {
	z.Helper()
	z.want("Check", z.client.Check(z.ctx()), nil)
	time.Sleep(recoveryDelay + time.Second)
}

func TestFirstUseWaitsForTheRecoveryDelay(t *testing.T) {
	forAcquirers(t, func(z *hazard, open acquirer) {
		start := time.Now()
		_, err := open(z.client)(z.ctx(), singleAttempt)
		if z.wantUnavailable("a single attempt", err, "first use", "recovery delay has 30", "s left"); err == nil {
			return
		}
		var acquires atomic.Int64
		z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if slices.Contains(c.Args, "30000") && !slices.Contains(c.Args, markerKey) { // the lease
				acquires.Add(1)
			}
			return faultproxy.Pass
		})
		_, err = open(z.client)(z.ctx(), holdfast.WithWait(10500*time.Millisecond))
		z.wantUnavailable("a limited wait", err, "recovery delay has ")
		if n := acquires.Load(); n > 0 {
			z.Errorf("during the delay: got %d acquires, want none", n)
		}

		// The delay does not count against the retry policy.
		impatient := z.direct(withDelay, holdfast.WithRetry(func() backoff.BackOff { return &backoff.StopBackOff{} }))
		h, err := open(impatient)(context.Background())
		if waited := time.Since(start); err != nil || waited < recoveryDelay || waited > recoveryDelay+time.Second {
			z.Fatalf("got %v after %v, want the lock after %v", err, waited, recoveryDelay)
		}
		z.mustUnlock(h)
		z.mustUnlock(z.mustAcquire(open(z.direct(withDelay)), singleAttempt)) // a new client does not wait
	})
}

func TestEveryWaiterOfAClientLearnsTheTimeLeft(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, withDelay)
		head := wait(context.Background(), z.lock)
		time.Sleep(5 * time.Second)
		_, err := z.lock.Lock(z.ctx(), holdfast.WithWait(12500*time.Millisecond))
		z.wantUnavailable("a caller behind the head", err, "recovery delay has 12.")
		z.gets(recoveryDelay, head)
	})
}

// The client that discovers the flush has already taken the lock.
func TestALockThatIsTakenAfterAFlushIsRolledBack(t *testing.T) {
	forAcquirers(t, func(z *hazard, open acquirer) {
		z.awaitRecovery()
		z.mustUnlock(z.mustAcquire(open(z.client), singleAttempt))
		z.redis("FLUSHALL")
		_, err := open(z.client)(z.ctx(), holdfast.WithWait(2*time.Second))
		z.wantUnavailable("after a flush", err, "recovery delay")
		z.mustUnlock(z.mustAcquire(open(z.direct()), singleAttempt))
	})
}

func TestAFairWaiterDoesNotKeepAnUnconfirmedLock(t *testing.T) {
	for _, name := range []string{"fair", "multi"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newHazard(t, withDelay)
			z.awaitRecovery()
			first := z.mustLock(z.direct().FairLock("users"))
			lock := z.client.FairLock("users")
			if name == "multi" {
				lock = z.client.MultiLock(lock)
			}
			w := wait(context.Background(), lock)
			time.Sleep(time.Second)
			z.redis("DEL", markerKey)
			z.mustUnlock(first)
			if time.Sleep(time.Second); z.exists("users") {
				t.Error("got a lock that nobody may trust, want it rolled back")
			}
			z.gets(recoveryDelay, w)
		})
	}
}

func TestSurvivingHoldsOutlastTheRecoveryDelay(t *testing.T) {
	forAcquirers(t, func(z *hazard, open acquirer) {
		z.awaitRecovery()
		h := z.mustAcquire(open(z.client))
		z.redis("DEL", markerKey) // like a failover without loss
		_, err := z.client.RLock("other orders").Lock(z.ctx(), singleAttempt)
		z.wantUnavailable("another lock", err, "recovery delay")
		z.want("Extend", h.Extend(z.ctx(), recoveryDelay), nil)
		time.Sleep(2 * recoveryDelay)
		z.want("Err", h.Err(), nil)
		z.mustUnlock(h)
	})
}

func TestReentryIsAllowedDuringTheDelayAndTakeUpIsNot(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, withDelay)
		z.awaitRecovery()
		h := z.mustLock(z.lock)
		z.redis("DEL", markerKey)
		z.want("Check", z.client.Check(z.ctx()), nil)
		inner, err := z.lock.Lock(h.Context(z.ctx()), singleAttempt)
		if err != nil {
			t.Fatalf("reentry: %v", err)
		}
		z.mustUnlock(inner)
		token, err := holdfast.GiveAway(z.ctx(), h, time.Hour)
		z.want("GiveAway", err, nil)
		_, err = holdfast.TakeUp(z.ctx(), z.other, token)
		z.wantUnavailable("TakeUp", err, "recovery delay")
		time.Sleep(recoveryDelay + time.Second)
		_, err = holdfast.TakeUp(z.ctx(), z.other, token)
		z.want("TakeUp after the delay", err, nil)
	})
}

func TestALeaseLongerThanTheRecoveryDelayIsInvalid(t *testing.T) {
	const long = recoveryDelay + time.Millisecond
	forAcquirers(t, func(z *hazard, open acquirer) {
		z.awaitRecovery()
		_, err := open(z.client)(z.ctx(), holdfast.WithLease(long))
		z.want("WithLease", err, holdfast.ErrInvalidDuration)
		h := z.mustAcquire(open(z.client), holdfast.WithLease(recoveryDelay))
		z.want("Extend", h.Extend(z.ctx(), long), holdfast.ErrInvalidDuration)
		z.mustUnlock(h)
	})
	redistest.RunVirtual(t, "other options", func(t *testing.T) {
		z := newHazard(t, withDelay)
		_, err := z.client.RLock("orders", holdfast.WithRenewedLease(long)).Lock(z.ctx())
		z.want("WithRenewedLease", err, holdfast.ErrInvalidDuration)
		// A reentry through another Lock value would renew this hold with the long lease.
		_, err = z.client.RLock("orders", holdfast.WithRenewedLease(long)).Lock(z.ctx(), holdfast.WithLease(time.Second))
		z.want("WithRenewedLease and WithLease", err, holdfast.ErrInvalidDuration)
		_, err = z.lock.Lock(z.ctx(), holdfast.WithMinHold(long))
		z.want("WithMinHold", err, holdfast.ErrInvalidDuration)
	})
}

// A flush between an acquire and its witness removes the lock that the reply reports.
func TestAFlushBetweenTheAcquireAndItsWitnessIsDetected(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, withDelay)
		z.awaitRecovery()
		z.mustUnlock(z.mustLock(z.lock))
		open := make(chan struct{})
		z.proxy.OnNext("EVAL", faultproxy.GateRequest(open))
		w := wait(z.ctx(), z.lock, singleAttempt)
		redistest.Eventually(t, 50*time.Millisecond, "the acquire has run", func() bool { return z.exists("orders") })
		z.redis("FLUSHALL")
		close(open)
		<-w.done
		z.wantUnavailable("Lock", w.err, "recovery delay")
	})
}

func TestALockWhoseWitnessIsLostIsNotTrusted(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]faultproxy.Decision{"reset": faultproxy.ResetBefore, "silence": faultproxy.DropReply} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newHazard(t, withDelay)
			z.awaitRecovery()
			z.mustUnlock(z.mustLock(z.lock))
			z.proxy.OnNext("EVAL", fault)
			z.mustUnlock(z.mustLock(z.lock, singleAttempt)) // a duplicate has its own witness

			z.proxy.Random("EVAL", faultproxy.Chance{P: 1, Decision: fault})
			_, err := z.lock.Lock(z.ctx(), singleAttempt)
			z.want("without any witness", err, holdfast.ErrUnavailable)
			z.freeWithin(2 * time.Second)
		})
	}
}

func TestAMarkerFromTheFutureCostsOneDelay(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, withDelay)
		z.awaitRecovery()
		value, _ := z.server.Do(z.ctx(), "HGET", markerKey, "0").Text()
		z.redis("HSET", markerKey, "0", value+"0") // as if the clock had been set back
		z.gets(recoveryDelay+time.Second, wait(context.Background(), z.lock))
	})
}

// A multi lock is sent on a dedicated connection, so its preflight must use that one.
func TestThePreflightNeedsNoSecondConnection(t *testing.T) {
	t.Parallel()
	z := newHazard(t)
	z.settle(func() *holdfast.Client { return z.connectTo(z.server, withDelay) }, z.server)
	c := z.newClient(z.server.Client(t, func(o *redis.Options) { o.PoolSize = 1 }), withDelay)
	z.mustUnlock(z.mustAcquire(acquirers["multi"](c)))
}

func TestAQuorumLockReportsItsMembersDelays(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		var members []holdfast.Lock
		for range 3 {
			members = append(members, z.connectTo(redistest.Start(t), withDelay).RLock("orders"))
		}
		red := z.client.RedLock(members...)
		_, err := red.Lock(z.ctx(), holdfast.WithWait(time.Second))
		z.wantUnavailable("Lock", err, "3 of 3 servers replied", "recovery delay has 29")
	})
}

func TestRestoreIsSubjectToTheRecoveryDelay(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "locks are taken by script there")
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, withDelay)
		z.awaitRecovery()
		c, restores := z.countRestores(func(key string) bool { return key == "orders" }, withDelay)
		z.startRestoring(c, "first")
		z.redis("FLUSHALL")
		z.redis("SCRIPT", "FLUSH")
		_, err := c.RLock("orders").Lock(z.ctx(), singleAttempt)
		if z.wantUnavailable("Lock", err, "recovery delay"); restores.Load() != 1 {
			t.Errorf("got %d RESTOREs, want 1", restores.Load())
		}
		z.freeWithin(time.Second)
	})
}

// The rollout procedure of docs/failover.md: Check starts the delay while the clients
// without the options keep working, so the first client with them does not wait.
func TestStartingTheDelayBeforeARolloutAvoidsAnOutage(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const delay = 5 * time.Second
		lease := holdfast.WithWatchdogTimeout(delay)
		z := newHazard(t, lease)
		check := z.direct(lease, holdfast.WithRecoveryDelay(delay))
		z.want("Check", check.Check(z.ctx()), nil)
		z.want("Close", check.Close(), nil)
		for start := time.Now(); time.Since(start) <= delay; time.Sleep(delay / 4) {
			z.mustUnlock(z.mustLock(z.lock, singleAttempt))
		}
		z.mustUnlock(z.mustLock(z.direct(lease, holdfast.WithRecoveryDelay(delay)).RLock("orders"), singleAttempt))
	})
}
