package network

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The request or the reply of an acquire is lost. Lock retries it, and the owner has a
// hold count of 1, so one Unlock frees the lock.
func TestLockRetriesALostAcquireAndHoldsOnce(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		z.InjectFault(d)
		start := time.Now()
		h := z.MustLock(z.Lock)
		z.WantWithin(2*fixture.ReadTimeout, "Lock", start)
		if h.Count() != 1 {
			z.Errorf("Count: got %d, want 1", h.Count())
		}
		// A rollback of the lost send must not release the hold.
		_, err := z.Other.TryLock(z.Ctx(), 300*time.Millisecond, 0)
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.WantCount(h, "1")
		z.MustUnlock(h)
		if z.Exists("orders") {
			z.Errorf("after one Unlock: got the owners %v, want none", z.Owners())
		}
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// TryLock without a wait sends a lost acquire again on another connection, and succeeds.
func TestASingleAttemptRetriesALostAcquire(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		z.InjectFault(d)
		start := time.Now()
		h, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		if err != nil {
			z.Fatalf("TryLock: %v", err)
		}
		z.WantWithin(2*fixture.ReadTimeout, "TryLock", start)
		z.WantCount(h, "1")
		z.MustUnlock(h)
		z.AwaitFree(fixture.Slack)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// No send of the acquire gets a reply. TryLock fails within 3 s without claiming that the
// lock is busy, and the lock is released if Redis had granted it.
func TestAnUnansweredTryLockIsRolledBack(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		z.InjectFaults("rlock.acquire", d)
		start := time.Now()
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantWithin(3*time.Second, "TryLock", start)
		z.WantRefusal("TryLock", err)
		z.AwaitFree(time.Second)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// The request or the reply of a release is lost. Unlock succeeds, and does not report a
// loss if its duplicate finds the lock already released.
func TestUnlockRetriesALostRelease(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		h := z.MustLock(z.Lock)
		z.InjectFault(d)
		z.MustUnlock(h)
		z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
		if z.Exists("orders") {
			z.Errorf("after Unlock: got the owners %v, want none", z.Owners())
		}
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
	})
}

// An inner release that Redis executes twice lowers the hold count only once.
func TestARetriedInnerUnlockKeepsTheOuterHold(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		z.WantCount(outer, "2")
		z.InjectFault(d)
		z.MustUnlock(inner)
		for until := time.Now().Add(50 * time.Millisecond); time.Now().Before(until); {
			_, err := z.Other.TryLock(z.Ctx(), 0, 0)
			z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		}
		z.WantError("the outer hold", outer.Err(), nil)
		z.WantCount(outer, "1")
		z.MustUnlock(outer)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// The request or the reply of a re-entry is lost once. The count is 2 in the client and
// in Redis, and two Unlocks free the lock.
func TestARetriedReentryRaisesTheHoldCountOnce(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		outer := z.MustLock(z.Lock)
		z.InjectFault(d)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		if err != nil {
			z.Fatalf("re-entry: %v", err)
		}
		if inner.Count() != 2 {
			z.Errorf("Count: got %d, want 2", inner.Count())
		}
		z.WantCount(outer, "2")
		z.MustUnlock(inner)
		z.WantCount(outer, "1")
		z.MustUnlock(outer)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// No send of a re-entry gets a reply, so it fails. The count in Redis returns to 1, the
// outer hold stays valid, and its Unlock frees the lock.
func TestAnUnansweredReentryIsRolledBackToTheOuterHold(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		outer := z.MustLock(z.Lock)
		z.InjectFaults("rlock.acquire", d)
		_, err := z.Lock.TryLock(outer.Context(z.Ctx()), 0, 0)
		z.WantRefusal("re-entry", err)
		redistest.Eventually(z, time.Second, "the count is 1 again", func() bool { return z.Owners()[outer.Owner()] == "1" })
		z.WantError("the outer hold", outer.Err(), nil)
		z.MustUnlock(outer)
		z.AwaitFree(fixture.Slack)
	})
}

// The request or the reply is lost once. Extend succeeds, and Redis has the new lease.
func TestExtendRetriesALostCommand(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		h, err := z.Lock.TryLock(z.Ctx(), 0, 5*time.Second)
		if err != nil {
			z.Fatal(err)
		}
		z.InjectFault(d)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), nil)
		if ttl, err := z.Other.RemainingTTL(z.Ctx()); err != nil || ttl < 50*time.Second {
			z.Errorf("RemainingTTL: got %v, %v, want nearly a minute", ttl, err)
		}
		z.MustUnlock(h)
	})
}

// A duplicate of ForceUnlock could release the next owner's lock, so the call fails after
// one send. If Redis executed it, a waiter acquires and keeps the lock. Otherwise the
// holder is unaffected.
func TestALostForceUnlockIsNotRetried(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, executed bool) {
		held := z.MustLock(z.Other)
		next := z.StartSubscribedWaiter(z.DirectClient().RLock("orders"))
		sent := z.Proxy.Seen()["EVALSHA"]
		z.InjectFault(d)
		_, err := z.Lock.ForceUnlock(z.Ctx())
		z.WantRefusal("ForceUnlock", err)
		if n := z.Proxy.Seen()["EVALSHA"] - sent; n != 1 {
			z.Errorf("ForceUnlock: got %d sends, want 1", n)
		}
		if !executed {
			z.WantCount(held, "1")
			z.MustUnlock(held)
			z.AwaitAndUnlock(time.Second, next)
			return
		}
		z.Await(time.Second, "the next owner has the lock", next.Done)
		z.WantError("the next owner's Lock", next.Err, nil)
		z.WantCount(next.Hold, "1")
		z.MustUnlock(next.Hold)
	})
}

// TryLock fails because no send gets a reply. Close returns within 3 s, and the lock is
// free by then even if Redis had granted it.
func TestCloseWaitsForTheRollbackOfAnUnansweredAcquire(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		z.InjectFaults("rlock.acquire", d)
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock", err)
		start := time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		z.WantWithin(3*time.Second, "Close", start)
		if z.Exists("orders") {
			z.Errorf("after Close: got the owners %v, want none", z.Owners())
		}
	})
}

// The reply to an acquire is lost, and then the server becomes unreachable. The canceled
// Lock returns context.Canceled, and the lock stays in Redis until its lease expires.
func TestAnAcquireThatCannotBeRolledBackExpiresWithItsLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = time.Second
		z := fixture.New(t)
		z.InjectFault(faultproxy.DropReply)
		ctx, cancel := context.WithCancel(z.Ctx())
		result := make(chan error)
		start := time.Now()
		go func() { // ends with ctx
			_, err := z.Lock.Lock(ctx, holdfast.WithLease(lease))
			result <- err
		}()
		redistest.Eventually(z, fixture.Timeout, "the acquire is executed", func() bool { return z.Exists("orders") })
		z.Proxy.BlackHole(true)
		cancel()
		z.WantError("Lock", <-result, context.Canceled)
		z.AwaitFree(lease + fixture.Slack)
		if took := time.Since(start); took < lease/2 {
			z.Errorf("the lock was free after %v, want it to expire after %v", took, lease)
		}
	})
}
