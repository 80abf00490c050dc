package holds

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// GiveAway ends the hold with ErrUnlocked and returns a short printable token. The lock
// stays held, even after a deferred Unlock. TakeUp ignores spaces around the token, and
// returns a normal hold with a new owner and its own lease. Any further TakeUp returns
// ErrLost.
func TestATransferTokenPassesALockToANewOwnerOnce(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		h := z.MustLock(z.Lock)
		ctx := h.Context(z.Ctx())
		token := mustGiveAway(z, h, time.Minute)
		z.WantError("Err of the hold", h.Err(), holdfast.ErrUnlocked)
		z.WantError("the cause of its context", context.Cause(ctx), holdfast.ErrUnlocked)
		if ctx.Err() == nil {
			z.Error("the hold's context is not done, want it canceled")
		}
		if len(token) > 128 || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
			z.Errorf("token: got %q, want at most 128 printable bytes", token)
		}
		_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantError("the former holder's TryLock", err, holdfast.ErrNotAcquired)
		z.WantError("a deferred Unlock", h.Unlock(z.Ctx()), nil)
		_, err = z.Other.TryLock(z.Ctx(), 0, 0)
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)

		taken := mustTakeUp(z, z.Other, " "+token+"\n")
		if ttl := z.TTL(); ttl > 30*time.Second {
			z.Errorf("TTL: got %v, want that of the new hold", ttl)
		}
		if taken.Owner() == h.Owner() || taken.Count() != 1 {
			z.Errorf("got owner %s with count %d, want a new one with 1", taken.Owner(), taken.Count())
		}
		z.WantCount(taken, "1")
		for _, l := range []holdfast.Lock{z.Lock, z.Other} {
			_, err = holdfast.TakeUp(z.Ctx(), l, token)
			z.WantError("a second TakeUp", err, holdfast.ErrLost)
		}
		inner, err := z.Other.Lock(taken.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		z.MustUnlock(inner)
		z.MustUnlock(taken)
		z.AwaitFree(fixture.Slack)
		_, err = holdfast.TakeUp(z.Ctx(), z.Lock, token)
		z.WantError("TakeUp of a free lock", err, holdfast.ErrLost)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Lock))
	})
}

// The lock is kept for the lease that was passed to GiveAway, not for that of the hold.
// After that lease or a ForceUnlock, TakeUp returns ErrLost.
func TestATransferTokenIsInvalidAfterItsLeaseOrAForceUnlock(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		h := z.MustLock(z.Lock, holdfast.WithLease(fixture.ShortLease))
		token := mustGiveAway(z, h, minHold)
		wantLockedUntil(z, start.Add(minHold))
		_, err := holdfast.TakeUp(z.Ctx(), z.Lock, token)
		z.WantError("TakeUp", err, holdfast.ErrLost)

		token = mustGiveAway(z, z.MustLock(z.Lock), 0)
		if freed, err := z.Other.ForceUnlock(z.Ctx()); !freed || err != nil {
			z.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
		}
		_, err = holdfast.TakeUp(z.Ctx(), z.Lock, token)
		z.WantError("TakeUp after a ForceUnlock", err, holdfast.ErrLost)
	})
}

// GiveAway rejects a reentered, unlocked or lost hold and an invalid lease, and TakeUp
// rejects a malformed token. A rejected call does not affect a valid hold.
func TestTransfersRejectInvalidHoldsLeasesAndTokens(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		_, err = holdfast.GiveAway(z.Ctx(), inner, 0)
		z.WantRefusal("GiveAway of one of two holds", err, "reentered")
		z.MustUnlock(inner)
		_, err = holdfast.GiveAway(z.Ctx(), outer, time.Microsecond)
		z.WantError("GiveAway with an invalid lease", err, holdfast.ErrInvalidDuration)
		z.WantError("the hold", outer.Err(), nil)
		z.WantCount(outer, "1")

		for _, token := range []string{"", outer.Owner(), "holdfast-lock.", "holdfast-lock.0." + outer.Owner() + ".00000000"} {
			_, err = holdfast.TakeUp(z.Ctx(), z.Other, token)
			z.WantRefusal("TakeUp of "+token, err, "invalid transfer token")
		}
		z.WantError("the hold", outer.Err(), nil)
		z.MustUnlock(outer)
		_, err = holdfast.GiveAway(z.Ctx(), outer, 0)
		z.WantError("GiveAway after Unlock", err, holdfast.ErrUnlocked)

		lost := z.MustLock(z.Lock)
		if _, err := z.Other.ForceUnlock(z.Ctx()); err != nil {
			z.Fatal(err)
		}
		_, err = holdfast.GiveAway(z.Ctx(), lost, 0)
		z.WantError("GiveAway of a lost hold", err, holdfast.ErrLost)
		z.WantError("its Unlock", lost.Unlock(z.Ctx()), nil)
	})
}

// GiveAway and TakeUp both return errors, and the multi lock's hold stays valid.
func TestTransfersRejectMultiLocksAndNil(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		multi := z.Client.MultiLock(z.Lock)
		h := z.MustLock(multi)
		if _, err := holdfast.GiveAway(z.Ctx(), h, 0); err == nil || h.Err() != nil {
			z.Errorf("GiveAway of a multi lock's hold: got %v and Err %v, want an error and a valid hold", err, h.Err())
		}
		if _, err := holdfast.GiveAway(z.Ctx(), nil, 0); err == nil {
			z.Error("GiveAway of nil: got no error, want one")
		}
		for _, l := range []holdfast.Lock{nil, multi} {
			if _, err := holdfast.TakeUp(z.Ctx(), l, "token"); err == nil {
				z.Errorf("TakeUp with %v: got no error, want one", l)
			}
		}
	})
}

func TestGiveAwayDefaultsToTheLeaseOfTheHold(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		mustGiveAway(z, z.MustLock(z.Lock), 0)
		if ttl := z.TTL(); ttl > fixture.ShortLease || ttl < fixture.ShortLease-fixture.Slack {
			z.Errorf("TTL: got %v, want %v", ttl, fixture.ShortLease)
		}
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// Three clients redeem the same token. One gets the lock, and the others get ErrLost.
func TestOnlyOneOfSeveralConcurrentTakeUpsSucceeds(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		var all sync.WaitGroup
		for range 20 {
			token := mustGiveAway(z, z.MustLock(z.Lock), time.Minute)
			var won atomic.Int32
			for _, c := range []*holdfast.Client{z.Client, z.DirectClient(), z.DirectClient()} {
				all.Go(func() {
					h, err := holdfast.TakeUp(z.Ctx(), kind.Lock(c, "orders"), token)
					switch {
					case err == nil:
						won.Add(1)
						_ = h.Unlock(z.Ctx())
					case !errors.Is(err, holdfast.ErrLost):
						z.Errorf("TakeUp: got %v, want nil or ErrLost", err)
					}
				})
			}
			all.Wait()
			if won.Load() != 1 {
				z.Fatalf("got %d successful calls, want 1", won.Load())
			}
		}
	})
}

// The minimum hold time of the first owner also applies to the new owner's Unlock.
func TestGiveAwayKeepsAMinHold(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		token := mustGiveAway(z, z.MustLock(z.Lock, holdfast.WithMinHold(minHold)), 0)
		z.MustUnlock(mustTakeUp(z, z.Other, token))
		wantLockedUntil(z, start.Add(minHold))
	})
}

// The token is redeemed halfway through the minimum hold time, with a shorter lease.
// After Unlock, the lock is kept for exactly the remaining half.
func TestTakeUpNeitherShortensNorRestartsAMinHold(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		start := time.Now()
		token := mustGiveAway(z, z.MustLock(z.Lock, holdfast.WithMinHold(minHold)), time.Minute)
		time.Sleep(minHold / 2)
		z.MustUnlock(mustTakeUp(z, z.Lock, token, holdfast.WithLease(100*time.Millisecond)))
		if ttl, rest := z.TTL(), time.Until(start.Add(minHold)); ttl > rest+fixture.Slack || ttl < rest-fixture.Slack {
			z.Errorf("after Unlock: got a TTL of %v, want %v", ttl, rest)
		}
		wantLockedUntil(z, start.Add(minHold))
	})
}
