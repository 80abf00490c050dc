package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// delayAcquireReplies lets the members execute their acquires, but withholds the replies
// until open is called.
func (f *quorumFixture) delayAcquireReplies(members ...int) (open func()) {
	gate := make(chan struct{})
	for _, i := range members {
		f.injectFault(i, "rlock.acquire", faultproxy.Gate(gate))
	}
	return func() {
		for _, i := range members {
			f.proxies[i].Decide(nil)
		}
		close(gate)
	}
}

// awaitAcquireIntercepted waits until member i's proxy has intercepted an acquire.
func (f *quorumFixture) awaitAcquireIntercepted(i int) {
	f.Helper()
	redistest.Eventually(f.T, 20*time.Second, "the acquire is intercepted", func() bool { return len(f.proxies[i].Log()) > 0 })
}

// lockMemberAsync locks member i with the context of h, in a goroutine.
func (f *quorumFixture) lockMemberAsync(i int, h holdfast.Hold) <-chan holdfast.Hold {
	got := make(chan holdfast.Hold, 1)
	go func() {
		inner, err := f.members[i].Lock(h.Context(groups.TestContext(f.T)))
		if err != nil {
			f.Error(err)
		}
		got <- inner
	}()
	return got
}

// wantCountAndUnlock checks the count of the inner hold, and unlocks both holds.
func (f *quorumFixture) wantCountAndUnlock(h, inner holdfast.Hold, count int) {
	f.Helper()
	if inner == nil {
		f.FailNow()
	}
	if inner.Count() != count {
		f.Errorf("Count: got %d, want %d", inner.Count(), count)
	}
	groups.MustUnlock(f.T, inner)
	groups.MustUnlock(f.T, h)
	f.awaitFree(5 * time.Second)
}

// Lock returns with three of five members. The other two join later, although the call's
// context is canceled by then, so the hold survives the loss of two of the first three. A
// context that was derived from the hold before they joined covers them too.
func TestMembersThatReplyLateJoinTheHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		open := f.delayAcquireReplies(1, 3)
		ctx, cancel := context.WithCancel(groups.TestContext(t))
		h := groups.MustLockWith(t, ctx, f.lock)
		cancel()
		work := h.Context(groups.TestContext(t)) // created while their replies are outstanding
		open()
		for _, i := range []int{1, 3} {
			redistest.Eventually(t, 5*time.Second, "the context reenters a late member", func() bool {
				n, err := f.members[i].HoldCount(work)
				return n == 1 && err == nil
			})
		}
		for _, i := range []int{0, 2} {
			if _, err := f.direct[i].ForceUnlock(groups.TestContext(t)); err != nil {
				t.Fatal(err)
			}
		}
		if err := h.Extend(groups.TestContext(t), time.Minute); err != nil {
			t.Errorf("Extend with three of five, two of which came late: %v", err)
		}
		groups.WantErr(t, "the hold", h.Err(), nil)
		groups.MustUnlock(t, h)
		f.awaitFree(5 * time.Second)
	})
}

// Inside a quorum hold, the caller locks a member whose reply is outstanding. The call
// waits for that reply, and reenters with a count of 2. With a new owner, it would wait
// for the hold that it is in.
func TestReenteringAPendingMemberWaitsForItsReply(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		open := f.delayAcquireReplies(1)
		h := groups.MustLock(t, f.lock)
		got := f.lockMemberAsync(1, h)
		select {
		case inner := <-got:
			t.Errorf("got the hold %v before the member's reply, want the call to wait", inner)
		case <-time.After(100 * time.Millisecond):
		}
		open()
		inner := <-got
		f.wantCountAndUnlock(h, inner, 2)
	})
}

// Inside a quorum hold, the caller locks a member whose outstanding reply is "busy". The
// call waits for the other owner, and gets a count of 1.
func TestAPendingMemberThatIsBusyIsAcquiredNormally(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		other := groups.MustLock(t, f.direct[1])
		open := f.delayAcquireReplies(1)
		h := groups.MustLock(t, f.lock)
		// Otherwise the acquire might arrive after the other owner's release.
		f.awaitAcquireIntercepted(1)
		got := f.lockMemberAsync(1, h)
		open()
		groups.MustUnlock(t, other)
		inner := <-got
		f.wantCountAndUnlock(h, inner, 1)
	})
}

// Unlock frees the three members that have replied. The other two are released when their
// replies arrive, before the round would time out.
func TestMembersThatReplyAfterUnlockAreReleased(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		open := f.delayAcquireReplies(1, 3)
		h := groups.MustLock(t, f.lock)
		groups.MustUnlock(t, h)
		if n := groups.CountKeys(t, f.servers[0], "orders") + groups.CountKeys(t, f.servers[2], "orders") + groups.CountKeys(t, f.servers[4], "orders"); n != 0 {
			t.Errorf("after Unlock: got %d keys on the majority, want none", n)
		}
		open()
		f.awaitFree(400 * time.Millisecond) // before the round's timeout
	})
}

// An acquire reaches its server only after Unlock has returned. It locks that member,
// which is released as soon as the reply arrives.
func TestAMemberThatIsAcquiredAfterUnlockIsReleased(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		acquire, release := make(chan struct{}), make(chan struct{})
		f.injectFault(0, "rlock.acquire", faultproxy.GateRequest(acquire))
		groups.MustUnlock(t, groups.MustLock(t, f.lock))
		f.awaitAcquireIntercepted(0)
		f.awaitFree(100 * time.Millisecond)

		f.injectFault(0, "rlock.release", faultproxy.GateRequest(release))
		close(acquire)
		redistest.Eventually(t, 100*time.Millisecond, "the late acquire locks its member", func() bool {
			return groups.CountKeys(t, f.servers[0], "orders") == 1
		})
		close(release)
		f.awaitFree(100 * time.Millisecond)
	})
}

// The client of a member whose reply is outstanding is closed. Close does not hang, and
// the hold stays valid and can be unlocked. Later acquisitions return ErrClosed.
func TestClosingAPendingMembersClientKeepsTheHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		open := f.delayAcquireReplies(3)
		h := groups.MustLock(t, f.lock)
		closed := make(chan error, 1)
		go func() { closed <- f.clients[3].Close() }()
		select {
		case err := <-closed:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(10 * time.Second):
			t.Fatal("Close has not returned after 10s")
		}
		groups.WantErr(t, "the hold", h.Err(), nil)
		open()
		if _, err := f.lock.TryLock(groups.TestContext(t), 0, 0); !errors.Is(err, holdfast.ErrClosed) {
			t.Errorf("with a closed member: got %v, want ErrClosed", err)
		}
		groups.MustUnlock(t, h)
	})
}

// A hold with three of five members loses one before the other two reply, and those are
// then released. Extend, Unlock and a reentry, direct or through a multi lock, return
// ErrLost, although a new owner can acquire the lock.
func TestReentryFailsIfTheHoldWasLostBeforeLateMembersJoined(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		open := f.delayAcquireReplies(1, 3)
		h := groups.MustLock(t, f.lock)
		ctx := context.WithoutCancel(h.Context(groups.TestContext(t)))
		if _, err := f.direct[0].ForceUnlock(groups.TestContext(t)); err != nil {
			t.Fatal(err)
		}
		groups.WantErr(t, "Extend", h.Extend(groups.TestContext(t), time.Minute), holdfast.ErrLost)
		open()
		f.awaitFree(5 * time.Second)
		_, err := f.lock.TryLock(ctx, 0, 0)
		groups.WantErr(t, "reentry", err, holdfast.ErrLost)
		_, err = f.multiWithPlain().TryLock(ctx, 0, 0)
		groups.WantErr(t, "reentry through a multi lock", err, holdfast.ErrLost)
		groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
		groups.MustUnlock(t, groups.MustLock(t, f.lock))
	})
}

// Extend is called while two of five replies are outstanding. After they arrive, all five
// members have the longer lease.
func TestExtendAppliesToMembersThatJoinLater(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		const lease = 10 * time.Second
		open := f.delayAcquireReplies(1, 3)
		h := groups.MustLock(t, f.lock, holdfast.WithLease(lease))
		if err := h.Extend(groups.TestContext(t), time.Minute); err != nil {
			t.Fatal(err)
		}
		open()
		for i, s := range f.servers {
			redistest.Eventually(t, 5*time.Second, fmt.Sprintf("member %d has the longer lease", i), func() bool {
				ms, _ := s.Do(groups.TestContext(t), "PTTL", "orders").Int64()
				return time.Duration(ms)*time.Millisecond > lease
			})
		}
		groups.MustUnlock(t, h)
		f.awaitFree(5 * time.Second)
	})
}

func TestReentryKeepsTheOwnerIfTheFirstMemberRepliedLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		open := f.delayAcquireReplies(0)
		h := groups.MustLock(t, f.lock)
		open()
		again := groups.MustLockWith(t, h.Context(groups.TestContext(t)), f.lock)
		if again.Owner() != h.Owner() || again.Count() != 2 {
			t.Errorf("got owner %s, %d holds, want %s, 2", again.Owner(), again.Count(), h.Owner())
		}
		groups.MustUnlock(t, again)
		groups.MustUnlock(t, h)
		f.awaitFree(5 * time.Second)
	})
}
