package quorum_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// The multi hold excludes other callers from itself and its members, each of which can be
// reentered inside it. A multi hold that is entered inside a hold of the quorum lock
// outlives that hold. The test also checks Name, Count, HoldCount, IsLocked, Err after
// Unlock, and that ForceUnlock of the free lock returns false.
func TestAMultiLockWithAQuorumMemberExcludesAndReenters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		l := f.multiWithPlain()
		h := groups.MustLock(t, l)
		if h.Name() != "multi(red(orders, orders, orders), plain)" || h.Count() != 1 {
			t.Errorf("got name %q and count %d, want the nested name and 1", h.Name(), h.Count())
		}
		ctx := h.Context(groups.TestContext(t))
		for _, inner := range []holdfast.Lock{l, f.lock, f.clients[0].RLock("plain"), f.members[1]} {
			again := groups.MustLockWith(t, ctx, inner)
			if again.Count() != 2 {
				t.Errorf("reentry of %s: got count %d, want 2", inner.Name(), again.Count())
			}
			groups.MustUnlock(t, again)
		}
		for _, outside := range []holdfast.Lock{l, f.lock, f.clients[0].RLock("plain")} {
			_, err := outside.TryLock(groups.TestContext(t), 0, 0)
			groups.WantErr(t, "TryLock of "+outside.Name(), err, holdfast.ErrNotAcquired)
		}
		if n, err := l.HoldCount(ctx); n != 1 || err != nil {
			t.Errorf("HoldCount: got %d, %v, want 1", n, err)
		}
		if is, err := l.IsLocked(groups.TestContext(t)); !is || err != nil {
			t.Errorf("IsLocked: got %v, %v, want true", is, err)
		}
		groups.MustUnlock(t, h)
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrUnlocked)
		groups.AwaitEmpty(t, f.servers...)

		outer := groups.MustLock(t, f.lock)
		inner := groups.MustLockWith(t, outer.Context(groups.TestContext(t)), l)
		groups.MustUnlock(t, outer)
		if n := f.lockedServers(); n != 3 {
			t.Errorf("got %d keys of the quorum lock during the inner hold, want 3", n)
		}
		groups.WantErr(t, "the inner hold", inner.Err(), nil)
		groups.MustUnlock(t, inner)
		groups.AwaitEmpty(t, f.servers...)
		if was, err := l.ForceUnlock(groups.TestContext(t)); was || err != nil {
			t.Errorf("ForceUnlock of a free lock: got %v, %v, want false", was, err)
		}
	})
}

// Five workers repeatedly lock random sets of plain and quorum locks, in random order.
// Every call succeeds, no lock ever has two holders, and no key remains.
func TestOverlappingMultiLocksWithQuorumMembersExcludeWithoutDeadlock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		servers := []*redistest.Server{redistest.Start(t), redistest.Start(t), redistest.Start(t)}
		ctx := groups.TestContext(t)
		inside := make([]atomic.Int32, 4)
		var wg sync.WaitGroup
		for range 5 {
			var c []*holdfast.Client
			for _, s := range servers {
				c = append(c, groups.NewClient(t, s.Addr()))
			}
			red := func(name string) holdfast.Lock {
				return c[0].RedLock(c[0].RLock(name), c[1].RLock(name), c[2].RLock(name))
			}
			locks := []holdfast.Lock{c[0].RLock("a"), c[1].RLock("b"), red("c"), red("d")}
			wg.Go(func() {
				for range 6 {
					set := rand.Perm(len(locks))[:2+rand.IntN(2)]
					var members []holdfast.Lock
					for _, n := range set {
						members = append(members, locks[n])
					}
					err := c[0].MultiLock(members...).Do(ctx, func(context.Context) error {
						for _, n := range set {
							if inside[n].Add(1) > 1 {
								t.Errorf("%s: got two holders, want one", locks[n].Name())
							}
						}
						time.Sleep(time.Millisecond) // the critical section
						for _, n := range set {
							inside[n].Add(-1)
						}
						return nil
					})
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		redistest.Eventually(t, 5*time.Second, "all keys are removed", func() bool {
			n := 0
			for _, s := range servers {
				n += groups.CountKeys(t, s, "a", "b", "c", "d")
			}
			return n == 0
		})
	})
}

// One deleted key is reacquired, and the hold stays valid. Losing the majority ends the
// hold with an ErrLost that names the quorum lock. Unlock returns ErrLost too, and no key
// remains.
func TestAMultiHoldEndsOnlyIfItsQuorumMemberLosesAMajority(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(3*time.Second))
		h := groups.MustLock(t, f.multiWithPlain())
		forget := func(i int) { f.servers[i].Do(groups.TestContext(t), "DEL", "orders") }
		forget(1)
		redistest.Eventually(t, 5*time.Second, "the member is reacquired", func() bool { return f.lockedServers() == 3 })
		groups.WantErr(t, "Err", h.Err(), nil)
		f.blackHole(true, 0) // so that the last member cannot be renewed
		forget(1)
		forget(2)
		redistest.Await(t, 5*time.Second, "the hold ends", h.Done())
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrLost)
		groups.WantErrText(t, "Err", h.Err(), `"red(orders, orders, orders)"`)
		f.blackHole(false, 0)
		groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
		redistest.Eventually(t, 5*time.Second, "all keys are removed", func() bool { return f.lockedServers() == 0 && groups.CountKeys(t, f.servers[0], "plain") == 0 })
	})
}

// A busy majority gives ErrNotAcquired. An unresponsive one gives an error that names the
// quorum lock and its servers. In both cases, with or without a wait, no member stays
// locked.
func TestAQuorumMemberWithoutAMajorityRollsBackTheMultiLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(3*time.Second))
		taken := []holdfast.Hold{groups.MustLock(t, f.direct[1]), groups.MustLock(t, f.direct[2])}
		_, err := f.multiWithPlain().TryLock(groups.TestContext(t), 0, 0)
		groups.WantErr(t, "TryLock with a busy majority", err, holdfast.ErrNotAcquired)
		_, err = f.multiWithPlain().TryLock(groups.TestContext(t), 300*time.Millisecond, 0)
		groups.WantErr(t, "TryLock with a wait", err, holdfast.ErrNotAcquired)
		for _, h := range taken {
			groups.MustUnlock(t, h)
		}
		redistest.Eventually(t, 5*time.Second, "all members are rolled back", func() bool { return f.lockedServers() == 0 && groups.CountKeys(t, f.servers[0], "plain") == 0 })
		f.blackHole(true, 1, 2)
		for _, wait := range []time.Duration{0, 300 * time.Millisecond} {
			_, err := f.multiWithPlain().TryLock(groups.TestContext(t), wait, 0)
			f.wantNoMajority(err, 1, 2)
			groups.WantErrText(t, "TryLock", err, `member "red(orders, orders, orders)"`)
			redistest.Eventually(t, time.Second, "the plain member is rolled back", func() bool { return groups.CountKeys(t, f.servers[0], "plain") == 0 })
		}
		f.blackHole(false, 1, 2)
		redistest.Eventually(t, 5*time.Second, "all keys are removed", func() bool { return f.lockedServers() == 0 && groups.CountKeys(t, f.servers[0], "plain") == 0 })
	})
}
