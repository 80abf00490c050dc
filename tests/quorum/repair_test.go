package quorum_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// Each server restarts without data. The hold reacquires that member before the next
// restart, so no other owner can get a majority.
func TestAQuorumHoldSurvivesARollingRestart(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(1500*time.Millisecond))
		h := f.lockAllMembers()
		for _, s := range f.servers {
			if err := s.Restart(); err != nil {
				t.Fatal(err)
			}
			redistest.Eventually(t, 10*time.Second, "the member is reacquired", func() bool { return f.holdsAllMembers(h, 1) })
			groups.WantErr(t, "the hold", h.Err(), nil)
		}
		groups.MustUnlock(t, h)
		groups.AwaitEmpty(t, f.servers...)
	})
}

// Each server is flushed in turn. The keeper, which reacquires a hold's missing members,
// restores each one, and the hold stays valid. After Unlock, no key reappears.
func TestFlushedMembersAreReacquiredUntilUnlock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(1500*time.Millisecond))
		h := f.lockAllMembers()
		for _, s := range f.servers {
			s.Do(groups.TestContext(t), "FLUSHALL")
			redistest.Eventually(t, 5*time.Second, "the member is reacquired", func() bool { return f.holdsAllMembers(h, 1) })
			groups.WantErr(t, "the hold", h.Err(), nil)
		}
		groups.MustUnlock(t, h)
		groups.AwaitEmpty(t, f.servers...)
		time.Sleep(time.Second) // two intervals of the keeper
		if n := f.lockedServers(); n != 0 {
			t.Errorf("a second after Unlock: got %d keys, want none", n)
		}
	})
}

// The context refers to the members' current owners, not to those at its creation. After
// every server was flushed in turn, IsHeld is true with it, and a reentry has a count of
// 2 and outlives the outer hold.
func TestAHoldsContextReentersAfterEveryMemberWasReacquired(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(1500*time.Millisecond))
		h := f.lockAllMembers()
		ctx := h.Context(groups.TestContext(t))
		for _, s := range f.servers {
			s.Do(groups.TestContext(t), "FLUSHALL")
			redistest.Eventually(t, 5*time.Second, "the member is reacquired", func() bool { return f.holdsAllMembers(h, 1) })
		}
		if held, err := f.lock.IsHeld(ctx); !held || err != nil {
			t.Errorf("IsHeld: got %v %v, want true", held, err)
		}
		inner, err := f.lock.TryLock(ctx, 0, 0)
		if err != nil {
			t.Fatalf("reentry: got %v, want a hold", err)
		}
		if inner.Count() != 2 {
			t.Errorf("count: got %d, want 2", inner.Count())
		}
		groups.MustUnlock(t, h)
		groups.WantErr(t, "the inner hold", inner.Err(), nil)
		groups.MustUnlock(t, inner)
		groups.AwaitEmpty(t, f.servers...)
	})
}

// The servers of a reentered quorum lock are flushed in turn. Both holds share their
// owners, so the member must get a count of 2, whichever hold's keeper notices the loss
// first. Both holds stay valid, and the inner one outlives the outer.
func TestAReacquiredMemberJoinsBothTheOuterAndTheInnerHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(1500*time.Millisecond))
		outer := f.lockAllMembers()
		time.Sleep(250 * time.Millisecond) // staggers the two keepers, which each run every 500 ms
		inner := groups.MustLockWith(t, outer.Context(groups.TestContext(t)), f.lock)
		// So that either keeper is first.
		for _, pause := range []time.Duration{0, 300 * time.Millisecond} {
			for _, s := range f.servers {
				time.Sleep(pause)
				s.Do(groups.TestContext(t), "FLUSHALL")
				redistest.Eventually(t, 5*time.Second, "both holds reacquire the member", func() bool { return f.holdsAllMembers(inner, 2) })
				groups.WantErr(t, "the outer hold", outer.Err(), nil)
				groups.WantErr(t, "the inner hold", inner.Err(), nil)
			}
		}
		groups.MustUnlock(t, outer)
		groups.WantErr(t, "the inner hold", inner.Err(), nil)
		groups.MustUnlock(t, inner)
		groups.AwaitEmpty(t, f.servers...)
	})
}

// An outer hold with a fixed lease or a maximum hold time gets a lost member back together
// with the inner hold. Both holds stay valid, and the outer one outlives the inner.
func TestAnInnerWatchdogHoldReacquiresMembersForALimitedOuterHold(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]holdfast.AcquireOption{"lease": holdfast.WithLease(time.Minute), "max hold": holdfast.WithMaxHold(time.Minute)} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(1500*time.Millisecond))
			outer := f.lockAllMembers(opt)
			inner := groups.MustLockWith(t, outer.Context(groups.TestContext(t)), f.lock)
			f.servers[0].Do(groups.TestContext(t), "FLUSHALL")
			redistest.Eventually(t, 5*time.Second, "both holds reacquire the member", func() bool {
				n, err := f.members[0].HoldCount(inner.Context(groups.TestContext(t)))
				return n == 2 && err == nil
			})
			groups.WantErr(t, "the outer hold", outer.Err(), nil)
			groups.WantErr(t, "the inner hold", inner.Err(), nil)
			groups.MustUnlock(t, inner)
			groups.WantErr(t, "the outer hold", outer.Err(), nil)
			groups.MustUnlock(t, outer)
			groups.AwaitEmpty(t, f.servers...)
		})
	}
}

// One of three members is lost and another is unresponsive, so the reentry has a majority
// only if it acquires the lost member again. It succeeds and the outer hold stays valid,
// although reentering the lost member alone returns ErrLost.
func TestReentryAcquiresALostMemberAgain(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := f.lockAllMembers()
		work := h.Context(groups.TestContext(t))
		f.servers[0].Do(groups.TestContext(t), "FLUSHALL")
		_, err := f.members[0].TryLock(work, 0, 0)
		groups.WantErr(t, "reentry of the member", err, holdfast.ErrLost) // this detects the loss
		f.blackHole(true, 1)
		again := groups.MustLockWith(t, work, f.lock)
		groups.WantErr(t, "the hold", h.Err(), nil)
		f.blackHole(false, 1)
		groups.MustUnlock(t, again)
		groups.MustUnlock(t, h)
		f.awaitFree(5 * time.Second)
	})
}

// All servers stall while a quorum hold is reacquiring a flushed member. A stall within
// the trust window only delays the repair. A longer one loses the hold, which must then
// be reported and must not be repaired.
func TestAStallDuringARepairEndsTheHoldOnlyBeyondTheTrustWindow(t *testing.T) {
	t.Parallel()
	const lease = 1500 * time.Millisecond
	step := lease / 12
	if testing.Short() {
		step = lease / 2
	}
	for stall, survives := range map[time.Duration]bool{lease / 3: true, lease: false} {
		for offset := time.Duration(0); offset < lease; offset += step {
			redistest.RunVirtual(t, fmt.Sprintf("for %v after %v", stall, offset), func(t *testing.T) {
				f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(lease))
				outer := f.lockAllMembers()
				inner := groups.MustLockWith(t, outer.Context(groups.TestContext(t)), f.lock)
				redistest.Eventually(t, lease, "all members are reentered", func() bool { return f.holdsAllMembers(inner, 2) })
				f.servers[0].Do(groups.TestContext(t), "FLUSHALL")
				time.Sleep(offset)
				for _, s := range f.servers {
					groups.WantErr(t, "Pause", s.Pause(), nil)
				}
				time.Sleep(stall)
				for _, s := range f.servers {
					groups.WantErr(t, "Resume", s.Resume(), nil)
				}
				outcome := holdfast.ErrLost
				if survives {
					outcome = nil
					redistest.Eventually(t, 2*lease, "the member is reacquired", func() bool { return f.holdsAllMembers(inner, 2) })
				}
				for _, h := range []holdfast.Hold{inner, outer} {
					groups.WantErr(t, "Err", h.Err(), outcome)
					groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), outcome)
				}
				groups.AwaitEmpty(t, f.servers...)
			})
		}
	}
}
