package replication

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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A server without a marker, the key that records when the delay began, may have lost
// locks. Until the delay has passed, a limited wait fails with the time left and sends no
// acquires. An unlimited wait succeeds when the delay ends, even if its policy allows no
// retries, and a later client does not wait again.
func TestFirstUseWaitsForTheRecoveryDelay(t *testing.T) {
	fixture.ForEachAcquirer(t, func(z *fixture.Env, open fixture.Acquirer) {
		start := time.Now()
		_, err := open(z.Client)(z.Ctx(), fixture.SingleAttempt)
		if wantUnavailable(z, "a single attempt", err, "first use", "recovery delay has 30", "s left"); err == nil {
			return
		}
		var acquires atomic.Int64
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if slices.Contains(c.Args, "30000") && !slices.Contains(c.Args, fixture.MarkerKey) { // the lease
				acquires.Add(1)
			}
			return faultproxy.Pass
		})
		_, err = open(z.Client)(z.Ctx(), holdfast.WithWait(10500*time.Millisecond))
		wantUnavailable(z, "a limited wait", err, "recovery delay has ")
		if n := acquires.Load(); n > 0 {
			z.Errorf("during the delay: got %d acquires, want none", n)
		}

		// The delay does not count against the retry policy.
		noRetries := z.DirectClient(fixture.WithDelay, holdfast.WithRetry(func() backoff.BackOff { return &backoff.StopBackOff{} }))
		h, err := open(noRetries)(context.Background())
		if waited := time.Since(start); err != nil || waited < fixture.RecoveryDelay || waited > fixture.RecoveryDelay+time.Second {
			z.Fatalf("got %v after %v, want the lock after %v", err, waited, fixture.RecoveryDelay)
		}
		z.MustUnlock(h)
		z.MustUnlock(z.MustAcquire(open(z.DirectClient(fixture.WithDelay)), fixture.SingleAttempt)) // a new client does not wait
	})
}

// Only the head of a client's local wait queue makes attempts. A caller behind it must
// still get an error with the current remaining time. It gives up 17.5 s into the delay
// of 30 s, so about 12.5 s are left. The head acquires when the delay ends.
func TestEveryWaiterOfAClientReportsTheRemainingDelay(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, fixture.WithDelay)
		head := fixture.StartWaiter(context.Background(), z.Lock)
		time.Sleep(5 * time.Second)
		_, err := z.Lock.Lock(z.Ctx(), holdfast.WithWait(12500*time.Millisecond))
		wantUnavailable(z, "a caller behind the head", err, "recovery delay has 12.")
		z.AwaitAndUnlock(fixture.RecoveryDelay, head)
	})
}

// The client discovers a flush only after its acquire has been executed. The call fails
// because of the new recovery delay, and must release that lock, so that a client without
// the option can acquire it.
func TestALockThatIsTakenAfterAFlushIsRolledBack(t *testing.T) {
	fixture.ForEachAcquirer(t, func(z *fixture.Env, open fixture.Acquirer) {
		awaitRecovery(z)
		z.MustUnlock(z.MustAcquire(open(z.Client), fixture.SingleAttempt))
		z.Exec("FLUSHALL")
		_, err := open(z.Client)(z.Ctx(), holdfast.WithWait(2*time.Second))
		wantUnavailable(z, "after a flush", err, "recovery delay")
		z.MustUnlock(z.MustAcquire(open(z.DirectClient()), fixture.SingleAttempt))
	})
}

// The marker disappears while a caller waits for a fair lock. When its turn comes, it
// must release the lock again, and acquire it only after the delay.
func TestAFairWaiterRollsBackAnUntrustedLock(t *testing.T) {
	for _, name := range []string{"fair", "multi"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, fixture.WithDelay)
			awaitRecovery(z)
			first := z.MustLock(z.DirectClient().FairLock("users"))
			lock := z.Client.FairLock("users")
			if name == "multi" {
				lock = z.Client.MultiLock(lock)
			}
			w := fixture.StartWaiter(context.Background(), lock)
			time.Sleep(time.Second)
			z.Exec("DEL", fixture.MarkerKey)
			z.MustUnlock(first)
			if time.Sleep(time.Second); z.Exists("users") {
				t.Error("got an untrusted lock in Redis, want it rolled back")
			}
			z.AwaitAndUnlock(fixture.RecoveryDelay, w)
		})
	}
}

// Deleting the marker starts a new delay, during which another lock cannot be acquired. A
// hold whose key has survived can still be extended, renewed and unlocked.
func TestSurvivingHoldsOutlastTheRecoveryDelay(t *testing.T) {
	fixture.ForEachAcquirer(t, func(z *fixture.Env, open fixture.Acquirer) {
		awaitRecovery(z)
		h := z.MustAcquire(open(z.Client))
		z.Exec("DEL", fixture.MarkerKey) // like a failover without loss
		_, err := z.Client.RLock("other orders").Lock(z.Ctx(), fixture.SingleAttempt)
		wantUnavailable(z, "another lock", err, "recovery delay")
		z.WantError("Extend", h.Extend(z.Ctx(), fixture.RecoveryDelay), nil)
		time.Sleep(2 * fixture.RecoveryDelay)
		z.WantError("Err", h.Err(), nil)
		z.MustUnlock(h)
	})
}

// A reentry continues an existing hold, so it succeeds during the recovery delay. TakeUp
// creates a new owner, so it fails with ErrUnavailable, and succeeds with the same token
// after the delay.
func TestReentryIsAllowedDuringTheDelayAndTakeUpIsNot(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, fixture.WithDelay)
		awaitRecovery(z)
		h := z.MustLock(z.Lock)
		z.Exec("DEL", fixture.MarkerKey)
		z.WantError("Check", z.Client.Check(z.Ctx()), nil)
		inner, err := z.Lock.Lock(h.Context(z.Ctx()), fixture.SingleAttempt)
		if err != nil {
			t.Fatalf("reentry: %v", err)
		}
		z.MustUnlock(inner)
		token, err := holdfast.GiveAway(z.Ctx(), h, time.Hour)
		z.WantError("GiveAway", err, nil)
		_, err = holdfast.TakeUp(z.Ctx(), z.Other, token)
		wantUnavailable(z, "TakeUp", err, "recovery delay")
		time.Sleep(fixture.RecoveryDelay + time.Second)
		_, err = holdfast.TakeUp(z.Ctx(), z.Other, token)
		z.WantError("TakeUp after the delay", err, nil)
	})
}

// The delay must outlast every hold that a failover may have lost, so each way to request
// a longer lease fails with ErrInvalidDuration.
func TestALeaseLongerThanTheRecoveryDelayIsInvalid(t *testing.T) {
	const long = fixture.RecoveryDelay + time.Millisecond
	fixture.ForEachAcquirer(t, func(z *fixture.Env, open fixture.Acquirer) {
		awaitRecovery(z)
		_, err := open(z.Client)(z.Ctx(), holdfast.WithLease(long))
		z.WantError("WithLease", err, holdfast.ErrInvalidDuration)
		h := z.MustAcquire(open(z.Client), holdfast.WithLease(fixture.RecoveryDelay))
		z.WantError("Extend", h.Extend(z.Ctx(), long), holdfast.ErrInvalidDuration)
		z.MustUnlock(h)
	})
	redistest.RunVirtual(t, "other options", func(t *testing.T) {
		z := fixture.New(t, fixture.WithDelay)
		_, err := z.Client.RLock("orders", holdfast.WithRenewedLease(long)).Lock(z.Ctx())
		z.WantError("WithRenewedLease", err, holdfast.ErrInvalidDuration)
		// A reentry through another Lock value would renew this hold with the long lease.
		_, err = z.Client.RLock("orders", holdfast.WithRenewedLease(long)).Lock(z.Ctx(), holdfast.WithLease(time.Second))
		z.WantError("WithRenewedLease and WithLease", err, holdfast.ErrInvalidDuration)
		_, err = z.Lock.Lock(z.Ctx(), holdfast.WithMinHold(long))
		z.WantError("WithMinHold", err, holdfast.ErrInvalidDuration)
	})
}

// The witness is the script that follows an acquire and checks the marker. A flush
// between the two removes the lock that the acquire reports, so Lock must fail.
func TestAFlushBetweenTheAcquireAndItsWitnessIsDetected(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, fixture.WithDelay)
		awaitRecovery(z)
		z.MustUnlock(z.MustLock(z.Lock))
		open := make(chan struct{})
		z.Proxy.OnNext("EVAL", faultproxy.GateRequest(open))
		w := fixture.StartWaiter(z.Ctx(), z.Lock, fixture.SingleAttempt)
		redistest.Eventually(t, 50*time.Millisecond, "the acquire has run", func() bool { return z.Exists("orders") })
		z.Exec("FLUSHALL")
		close(open)
		<-w.Done
		wantUnavailable(z, "Lock", w.Err, "recovery delay")
	})
}

// If the witness (the script that checks the marker) is unanswered once, a duplicate
// confirms the lock. If it is always unanswered, Lock fails and the lock is rolled back.
func TestALockWhoseWitnessIsLostIsNotTrusted(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]faultproxy.Decision{"reset": faultproxy.ResetBefore, "no reply": faultproxy.DropReply} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, fixture.WithDelay)
			awaitRecovery(z)
			z.MustUnlock(z.MustLock(z.Lock))
			z.Proxy.OnNext("EVAL", fault)
			z.MustUnlock(z.MustLock(z.Lock, fixture.SingleAttempt)) // a duplicate has its own witness

			z.Proxy.Random("EVAL", faultproxy.Chance{P: 1, Decision: fault})
			_, err := z.Lock.Lock(z.Ctx(), fixture.SingleAttempt)
			z.WantError("without any witness", err, holdfast.ErrUnavailable)
			z.AwaitFree(2 * time.Second)
		})
	}
}

// After the server's clock was set back, a waiter is blocked for one delay, not until the
// clock reaches the marker's time.
func TestAMarkerFromTheFutureCostsOneDelay(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, fixture.WithDelay)
		awaitRecovery(z)
		value, _ := z.Server.Do(z.Ctx(), "HGET", fixture.MarkerKey, "0").Text()
		z.Exec("HSET", fixture.MarkerKey, "0", value+"0") // as if the clock had been set back
		z.AwaitAndUnlock(fixture.RecoveryDelay+time.Second, fixture.StartWaiter(context.Background(), z.Lock))
	})
}

// A multi lock is sent on a dedicated connection. The preflight, which checks the server
// before a client's first acquire, must use that one, or it would block on a pool of one.
func TestThePreflightNeedsNoSecondConnection(t *testing.T) {
	t.Parallel()
	z := fixture.New(t)
	skipRecoveryDelay(z, func() *holdfast.Client { return z.ConnectTo(z.Server, fixture.WithDelay) }, z.Server)
	c := z.NewClient(z.Server.Client(t, func(o *redis.Options) { o.PoolSize = 1 }), fixture.WithDelay)
	z.MustUnlock(z.MustAcquire(fixture.Acquirers["multi"](c)))
}

// If all servers of a quorum lock are in their recovery delay, the error states that they
// replied, and how long the delay lasts.
func TestAQuorumLockReportsItsMembersDelays(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		var members []holdfast.Lock
		for range 3 {
			members = append(members, z.ConnectTo(redistest.Start(t), fixture.WithDelay).RLock("orders"))
		}
		red := z.Client.RedLock(members...)
		_, err := red.Lock(z.Ctx(), holdfast.WithWait(1500*time.Millisecond)) // it tries once a second
		wantUnavailable(z, "Lock", err, "3 of 3 servers replied", "recovery delay has 29")
	})
}

// A busy client acquires with RESTORE instead of a script. After a flush, such a lock
// must be refused and rolled back too.
func TestRestoreIsSubjectToTheRecoveryDelay(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "older servers acquire only by script")
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, fixture.WithDelay)
		awaitRecovery(z)
		c, restores := z.CountRestores(func(key string) bool { return key == "orders" }, fixture.WithDelay)
		z.StartRestoring(c, "first")
		z.Exec("FLUSHALL")
		z.Exec("SCRIPT", "FLUSH")
		_, err := c.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
		if wantUnavailable(z, "Lock", err, "recovery delay"); restores.Load() != 1 {
			t.Errorf("got %d RESTOREs, want 1", restores.Load())
		}
		z.AwaitFree(time.Second)
	})
}

// The rollout procedure of docs/failover.md: Check starts the delay while the clients
// without the options keep working, so the first client with them does not wait.
func TestStartingTheDelayBeforeARolloutAvoidsAnOutage(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const delay = 5 * time.Second
		lease := holdfast.WithWatchdogTimeout(delay)
		z := fixture.New(t, lease)
		check := z.DirectClient(lease, holdfast.WithRecoveryDelay(delay))
		z.WantError("Check", check.Check(z.Ctx()), nil)
		z.WantError("Close", check.Close(), nil)
		for start := time.Now(); time.Since(start) <= delay; time.Sleep(delay / 4) {
			z.MustUnlock(z.MustLock(z.Lock, fixture.SingleAttempt))
		}
		z.MustUnlock(z.MustLock(z.DirectClient(lease, holdfast.WithRecoveryDelay(delay)).RLock("orders"), fixture.SingleAttempt))
	})
}
