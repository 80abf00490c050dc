package holds

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The request or the reply is lost once for GiveAway and once for TakeUp. The new owner
// still has exactly one hold, and its Unlock frees the lock.
func TestARetriedTransferPassesTheLockOnce(t *testing.T) {
	forEachKindAndLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		h := z.MustLock(z.Lock)
		z.InjectFault(d)
		token := mustGiveAway(z, h, time.Minute)
		z.InjectFault(d)
		taken := mustTakeUp(z, z.Lock, token)
		_, err := z.Other.TryLock(z.Ctx(), fixture.Slack, 0)
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.WantCount(taken, "1")
		z.MustUnlock(taken)
		z.AwaitFree(fixture.Slack)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// Without a reply, GiveAway returns ErrUnavailable and no token, and the hold ends with
// ErrUnlocked. The client therefore releases the lock in the background.
func TestAnUnansweredGiveAwayReleasesTheLock(t *testing.T) {
	forEachKindAndLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		h := z.MustLock(z.Lock)
		z.InjectFaults("rlock.pass_on", d)
		ctx, cancel := context.WithTimeout(z.Ctx(), fixture.Slack)
		defer cancel()
		token, err := holdfast.GiveAway(ctx, h, time.Minute)
		z.WantError("GiveAway", err, holdfast.ErrUnavailable)
		if token != "" {
			z.Errorf("token: got %q, want none", token)
		}
		z.WantError("the hold", h.Err(), holdfast.ErrUnlocked)
		z.AwaitFree(5 * time.Second)
		z.AwaitAndUnlock(5*time.Second, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// TakeUp gets no reply and returns ErrUnavailable. If Redis executed the TakeUp, the
// rollback releases the lock. Otherwise the token stays valid.
func TestAnUnansweredTakeUpIsRolledBack(t *testing.T) {
	forEachKindAndLoss(t, func(z *fixture.Env, d faultproxy.Decision, executed bool) {
		token := mustGiveAway(z, z.MustLock(z.Other), time.Minute)
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.take_up") || c.Runs("fencedlock.acquire") {
				return d
			}
			return faultproxy.Pass
		})
		ctx, cancel := context.WithTimeout(z.Ctx(), 2*fixture.Slack)
		defer cancel()
		_, err := holdfast.TakeUp(ctx, z.Lock, token)
		z.WantError("TakeUp", err, holdfast.ErrUnavailable)
		if executed {
			z.AwaitFree(5 * time.Second)
			return
		}
		z.MustUnlock(mustTakeUp(z, z.Other, token))
	})
}

// Redis executes a TakeUp, but its replies are lost and it returns ErrUnavailable. The
// lock is still kept for the first owner's minimum hold time, and is free afterwards.
func TestTheRollbackOfAnUnansweredTakeUpKeepsAMinHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		start := time.Now()
		token := mustGiveAway(z, z.MustLock(z.Other, holdfast.WithMinHold(minHold)), time.Minute)
		z.InjectFaults("rlock.take_up", faultproxy.DropReply)
		ctx, cancel := context.WithTimeout(z.Ctx(), minHold/3)
		defer cancel()
		_, err := holdfast.TakeUp(ctx, z.Lock, token)
		z.WantError("TakeUp", err, holdfast.ErrUnavailable)
		wantLockedUntil(z, start.Add(minHold))
	})
}

// The rollback of an unanswered re-entry is still running when the lock is given away.
// The token must stay valid.
func TestAPendingRollbackDoesNotReleaseATransferredLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for range 30 {
			h := z.MustLock(z.Lock)
			z.InjectFaults("rlock.acquire", faultproxy.DropReply)
			ctx, cancel := context.WithTimeout(z.Ctx(), 20*time.Millisecond)
			_, err := z.Lock.Lock(h.Context(ctx))
			cancel()
			z.WantError("an unanswered re-entry", err, holdfast.ErrUnavailable)
			z.Proxy.Decide(nil)
			token := mustGiveAway(z, h, time.Minute)
			z.MustUnlock(mustTakeUp(z, z.Other, token))
		}
	})
}

// GiveAway returns ErrUnavailable within 4 s, although its context has no deadline. The
// lock is released once Redis is reachable again, long before its lease expires.
func TestGiveAwayTimesOutIfRedisIsUnresponsive(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Lock, holdfast.WithLease(time.Hour))
		z.Proxy.BlackHole(true)
		start := time.Now()
		_, err := holdfast.GiveAway(t.Context(), h, 0)
		z.WantError("GiveAway", err, holdfast.ErrUnavailable)
		z.WantWithin(4*time.Second, "GiveAway", start)
		z.Proxy.BlackHole(false)
		z.AwaitFree(10 * time.Second)
	})
}

// A duplicate of the acquire may still be in flight, so GiveAway must not be repeated. If
// its reply is lost, it still succeeds. If its request is lost, it fails and the lock is
// released.
func TestGiveAwayIsSentOnlyOnceAfterARetriedAcquire(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		// With the default read timeout, a dropped reply outlasts GiveAway's time limit.
		rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 0 })
		lock := kind.Lock(z.NewClient(rdb), "orders")
		for _, loss := range fixture.LossModes {
			z.InjectFault(faultproxy.ResetAfter)
			h := z.MustLock(lock)
			var sent atomic.Int32
			z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				if c.Runs("rlock.pass_on") && sent.Add(1) == 1 {
					return loss.Decision
				}
				return faultproxy.Pass
			})
			token, err := holdfast.GiveAway(z.Ctx(), h, time.Minute)
			// A duplicate that follows a late acquire would make a used token valid again.
			if got := sent.Load(); got != 1 {
				z.Errorf("%s: got %d transfers, want 1", loss.Name, got)
			}
			if loss.Executed {
				z.WantError(loss.Name, err, nil)
				z.MustUnlock(mustTakeUp(z, z.Other, token))
			} else {
				z.WantError(loss.Name, err, holdfast.ErrUnavailable)
			}
			z.AwaitFree(time.Second)
		}
	})
}
