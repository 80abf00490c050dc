package holds

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// OwnerOf returns the holder, or ErrNotHeld for a free lock. ForceUnlockOwner releases
// all of that owner's holds, so a waiter acquires and the owner's Unlock returns ErrLost.
// With an unknown owner, a waiter or a former holder, it returns false and changes
// nothing.
func TestForceUnlockOwnerReleasesOnlyTheCurrentOwner(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, _ fixture.SingleKind) {
		_, err := holdfast.OwnerOf(z.Ctx(), z.Lock)
		z.WantError("OwnerOf a free lock", err, holdfast.ErrNotHeld)
		h := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(h.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		owner, err := holdfast.OwnerOf(z.Ctx(), z.Other)
		if owner != h.Owner() || err != nil {
			z.Errorf("OwnerOf: got %q, %v, want %q", owner, err, h.Owner())
		}

		w := fixture.StartWaiter(z.Ctx(), z.Other)
		redistest.Eventually(z, fixture.Timeout, "the waiter is subscribed or queued", func() bool {
			return z.Subscribers() > 0 || firstInQueue(z) != ""
		})
		if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), z.Other, "unknown:1"); freed || err != nil {
			z.Errorf("ForceUnlockOwner of an unknown owner: got %v, %v, want false", freed, err)
		}
		if queued := firstInQueue(z); queued != "" {
			if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), z.Lock, queued); freed || err != nil {
				z.Errorf("ForceUnlockOwner of a waiter: got %v, %v, want false", freed, err)
			}
			if now := firstInQueue(z); now != queued {
				z.Errorf("first in the queue: got %q, want %q", now, queued)
			}
		}
		z.WantCount(h, "2")
		if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), z.Other, owner); !freed || err != nil {
			z.Errorf("ForceUnlockOwner: got %v, %v, want true", freed, err)
		}
		z.Await(fixture.Timeout, "the waiter has the lock", w.Done)
		z.WantError("the waiter", w.Err, nil)
		if freed, err := holdfast.ForceUnlockOwner(z.Ctx(), z.Other, owner); freed || err != nil {
			z.Errorf("a second ForceUnlockOwner: got %v, %v, want false", freed, err)
		}
		z.WantCount(w.Hold, "1")
		z.WantError("inner Unlock", inner.Unlock(z.Ctx()), holdfast.ErrLost)
		z.MustUnlock(w.Hold)
	})
}

// firstInQueue returns the first owner in the queue of the fair lock "orders", or "".
func firstInQueue(z *fixture.Env) string {
	z.Helper()
	first, err := z.Server.Do(z.Ctx(), "LINDEX", "redisson_lock_queue:{orders}", 0).Text()
	if err != nil && !errors.Is(err, redis.Nil) {
		z.Fatal(err)
	}
	return first
}

// The verification after a force-unlock is briefly delayed, so Close can come first.
func TestAClosedClientVerifiesNoHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		lock := z.Client.RLock("orders")
		z.MustLock(lock)
		if _, err := lock.ForceUnlock(z.Ctx()); err != nil {
			z.Fatal(err)
		}
		before := z.CommandCount("evalsha") + z.CommandCount("eval")
		_ = z.Client.Close()
		time.Sleep(time.Second)
		if got := z.CommandCount("evalsha") + z.CommandCount("eval") - before; got != 0 {
			z.Errorf("got %d scripts after Close, want none", got)
		}
	})
}
