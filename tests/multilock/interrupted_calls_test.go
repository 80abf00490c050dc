package multilock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// One send of an acquire is lost on one server, and one send of a release on the next.
// Lock and Unlock succeed, and leave nothing behind.
func TestAGroupToleratesALostAcquireAndALostRelease(t *testing.T) {
	t.Parallel()
	for name, newGroup := range groupKinds {
		for _, loss := range fixture.LossModes {
			redistest.RunVirtual(t, name+"/"+loss.Name, func(t *testing.T) {
				f := newGroupFixture(t, newGroup)
				for i, proxy := range f.proxies {
					proxy.OnNew("EVALSHA", loss.Decision)
					h := f.MustLock(f.lock)
					f.proxies[(i+1)%3].OnNew("EVALSHA", loss.Decision)
					f.MustUnlock(h)
					f.awaitCleanup()
				}
			})
		}
	}
}

// Three members on one server are acquired by one script, whose send is lost. TryLock
// fails and rolls back, Lock acquires once, and Unlock releases all members despite a
// lost send.
func TestALostAtomicAcquireOfAMultiLockIsRolledBack(t *testing.T) {
	t.Parallel()
	for _, loss := range fixture.LossModes {
		redistest.RunVirtual(t, loss.Name, func(t *testing.T) {
			z := fixture.New(t)
			l := z.Client.MultiLock(z.Lock, z.Client.RLock("b"), z.Client.FairLock("f"))
			remainingKeys := func() int64 {
				return z.Server.Do(z.Ctx(), "EXISTS", "orders", "b", "f", keys.Queue("f"), keys.Timeout("f")).Val().(int64)
			}
			z.MustUnlock(z.MustLock(l))
			z.InjectFault(loss.Decision)
			_, err := l.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("TryLock", err)
			redistest.Eventually(t, 2*time.Second, "no key is left", func() bool { return remainingKeys() == 0 })
			z.InjectFault(loss.Decision)
			h := z.MustLock(l)
			if got := z.Owners(); len(got) != 1 || got[h.Owner()] != "1" {
				t.Errorf("owners: got %v, want one with a count of 1", got)
			}
			z.InjectFault(loss.Decision)
			z.MustUnlock(h)
			redistest.Eventually(t, 2*time.Second, "no key is left", func() bool { return remainingKeys() == 0 })
		})
	}
}

// The deadline grows in steps of 50 µs, so that it falls into each phase of the acquire.
// Each call succeeds or returns DeadlineExceeded. No key remains, and another client can
// acquire the lock.
func TestAGroupAcquireThatTimesOutAtAnyPointLeavesNothingBehind(t *testing.T) {
	forEachGroupKind(t, func(t *testing.T, name string, newGroup newGroupFunc) {
		f := newGroupFixture(t, newGroup)
		for i := range 40 {
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(i*50)*time.Microsecond)
			h, err := f.lock.Lock(ctx)
			cancel()
			switch {
			case err == nil:
				f.MustUnlock(h)
			case !errors.Is(err, context.DeadlineExceeded):
				t.Errorf("Lock: %v", err)
			}
		}
		f.awaitCleanup()
		f.MustUnlock(f.MustLock(f.other))
		f.awaitCleanup()
	})
}

// Closing the clients makes a waiter return ErrClosed without affecting another client's
// hold. A hold of the closed clients ends with ErrClosed, and can still be unlocked.
func TestCloseEndsAGroupsWaiterAndItsHold(t *testing.T) {
	forEachGroupKind(t, func(t *testing.T, name string, newGroup newGroupFunc) {
		f := newGroupFixture(t, newGroup, holdfast.WithWatchdogTimeout(2*time.Second))
		held := f.MustLock(f.other)
		w := f.startSubscribedWaiter(f.Ctx(), f.lock)
		for _, c := range f.clients {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}
		f.Await(fixture.CancelLatency, "the waiter returns", w.Done)
		f.WantError("Lock", w.Err, holdfast.ErrClosed)
		if n := f.lockedServers(); n != 3 {
			t.Errorf("locked servers: got %d, want the holder's 3", n)
		}
		f.MustUnlock(held)
		f.awaitCleanup()

		f = newGroupFixture(t, newGroup, holdfast.WithWatchdogTimeout(2*time.Second))
		h := f.MustLock(f.lock)
		for _, c := range f.clients {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}
		f.Await(fixture.CancelLatency, "the hold ends", h.Done())
		f.WantError("Err", h.Err(), holdfast.ErrClosed)
		f.MustUnlock(h)
		f.awaitCleanup()
	})
}
