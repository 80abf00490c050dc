package multilock_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// The member's hold has a count of 2, and keeps its key after the multi lock is unlocked.
// The multi lock's HoldCount is 1, the smallest count of its members, and its Unlock
// frees the other member.
func TestAMemberReenteredInsideAMultiHoldOutlivesIt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		a, l := f.a.RLock("a"), f.both()
		outer := groups.MustLock(t, l)
		ctx := outer.Context(groups.TestContext(t))
		inner := groups.MustLockWith(t, ctx, a)
		if inner.Count() != 2 {
			t.Errorf("the member's count: got %d, want 2", inner.Count())
		}
		if n, err := l.HoldCount(ctx); n != 1 || err != nil {
			t.Errorf("HoldCount: got %d %v, want 1, the smallest", n, err)
		}
		groups.MustUnlock(t, outer)
		if a, b := groups.CountKeys(t, f.first, "a"), groups.CountKeys(t, f.second, "b"); a != 1 || b != 0 {
			t.Errorf("after the multi lock's Unlock: got keys %d and %d, want 1 and 0", a, b)
		}
		groups.WantErr(t, "the member's hold", inner.Err(), nil)
		groups.MustUnlock(t, inner)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// The multi hold has the smallest count of its members, and outlives the member's hold.
// While only that member is held, the multi lock's IsHeld is false.
func TestAMultiLockReentersAMemberThatIsAlreadyHeld(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		outer := groups.MustLock(t, f.a.RLock("a"))
		ctx := outer.Context(groups.TestContext(t))
		l := f.both()
		if held, err := l.IsHeld(ctx); held || err != nil {
			t.Errorf("IsHeld with one member: got %v %v, want false", held, err)
		}
		inner := groups.MustLockWith(t, ctx, l)
		if inner.Count() != 1 {
			t.Errorf("count: got %d, want 1, the smallest", inner.Count())
		}
		groups.MustUnlock(t, outer)
		groups.WantErr(t, "the multi hold", inner.Err(), nil)
		if a, b := groups.CountKeys(t, f.first, "a"), groups.CountKeys(t, f.second, "b"); a != 1 || b != 1 {
			t.Errorf("after the member's Unlock: got keys %d and %d, want both", a, b)
		}
		groups.MustUnlock(t, inner)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}

// The members on one server are released in one call, which must only decrement the
// counts of those that have further holds.
func TestBatchedReleasesKeepEachMembersHoldCount(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		c := groups.NewClient(t, server.Addr())
		names := []string{"a", "b", "c"}
		l := c.MultiLock(c.RLock("a"), c.RLock("b"), c.RLock("c"))
		counts := func() (all []string) {
			for _, name := range names {
				count, _ := server.Do(groups.TestContext(t), "HVALS", name).StringSlice()
				all = append(all, strings.Join(count, "+"))
			}
			return all
		}
		expect := func(want ...string) {
			t.Helper()
			if got := counts(); !slices.Equal(got, want) {
				t.Errorf("hold counts in Redis: got %q, want %q", got, want)
			}
		}
		outer := groups.MustLock(t, l)
		inner := groups.MustLockWith(t, outer.Context(groups.TestContext(t)), l)
		memberHold := groups.MustLockWith(t, inner.Context(groups.TestContext(t)), c.RLock("b"))
		expect("2", "3", "2")
		groups.MustUnlock(t, inner)
		expect("1", "2", "1")
		groups.MustUnlock(t, outer)
		expect("", "1", "")
		both := groups.MustLockWith(t, memberHold.Context(groups.TestContext(t)), l)
		expect("1", "2", "1")
		groups.MustUnlock(t, both)
		expect("", "1", "")
		groups.WantErr(t, "the member's own hold", memberHold.Err(), nil)
		groups.MustUnlock(t, memberHold)
		groups.AwaitEmpty(t, server)
	})
}

// A multi lock reenters one member and finds another busy, on another server or on the
// same one. TryLock returns ErrNotAcquired, the first member's count returns to 1, and
// its hold stays valid.
func TestRollingBackAReentryKeepsTheOuterHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newPairFixture(t)
		outer := groups.MustLock(t, f.a.RLock("a"))
		busy := groups.MustLock(t, f.otherB.RLock("b"))
		busyOnSameServer := groups.MustLock(t, f.otherA.RLock("c"))
		ctx := outer.Context(groups.TestContext(t))
		for _, l := range []holdfast.Lock{f.both(), f.a.MultiLock(f.a.RLock("c"), f.a.RLock("a"))} {
			_, err := l.TryLock(ctx, 0, 0)
			groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
			redistest.Eventually(t, 2*time.Second, "the count is 1 again", func() bool {
				return strings.HasSuffix(f.first.Do(groups.TestContext(t), "HVALS", "a").String(), "[1]")
			})
		}
		groups.WantErr(t, "the hold", outer.Err(), nil)
		groups.MustUnlock(t, outer)
		groups.MustUnlock(t, busy)
		groups.MustUnlock(t, busyOnSameServer)
		groups.AwaitEmpty(t, f.first, f.second)
	})
}
