package quorum_test

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// wantPromptUnlock checks that an Unlock succeeds well before its timeout of 3 s.
func wantPromptUnlock(t *testing.T, unlocked <-chan error) {
	t.Helper()
	select {
	case err := <-unlocked:
		groups.WantErr(t, "Unlock", err, nil)
	case <-time.After(2 * time.Second):
		t.Error("Unlock has not returned after 2s, want it not to wait for the hung member")
	}
}

// Unlock returns with a majority. The other releases are in flight by then, and must not
// be sent again in the background.
func TestQuorumUnlockSendsOneReleasePerMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		var monitors []func() []string
		for _, s := range f.servers {
			monitors = append(monitors, s.Monitor(t))
		}
		const pairs = 20
		for range pairs {
			groups.MustUnlock(t, groups.MustLock(t, f.lock))
		}
		groups.AwaitEmpty(t, f.servers...)
		calls := 0
		for _, monitor := range monitors {
			calls += groups.CountScriptCalls(monitor())
		}
		// The limit allows for a few duplicates.
		if most := pairs*2*len(f.servers) + pairs/2; calls > most {
			t.Errorf("got %d calls for %d pairs on %d servers, want at most %d", calls, pairs, len(f.servers), most)
		}
	})
}

// The hold has two of three members. The one that it released and the one that it never
// had make a majority that is free of it. A second Unlock also returns nil.
func TestUnlockSucceedsIfOneServerOfABareMajorityDies(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		other := groups.MustLock(t, f.direct[0])
		h := groups.MustLock(t, f.lock)
		groups.MustUnlock(t, other)
		f.servers[2].Kill()
		groups.MustUnlock(t, h)
		groups.WantErr(t, "a second Unlock", h.Unlock(groups.TestContext(t)), nil)
		groups.AwaitEmpty(t, f.servers[:2]...)
	})
}

// The hold has three of five members. The two that it released and the two that it never
// had make a majority, and the hung one is released in the background.
func TestUnlockDoesNotWaitForAHungServerOfABareMajority(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 5)
		others := []holdfast.Hold{groups.MustLock(t, f.direct[0]), groups.MustLock(t, f.direct[1])}
		f.useLongReadTimeout(4)
		h := groups.MustLock(t, f.lock)
		time.Sleep(10 * time.Millisecond) // Lock can return before the two refusals are read
		gate := make(chan struct{})
		f.injectFault(4, "rlock.release", faultproxy.Gate(gate))
		unlocked := groups.UnlockAsync(h)
		wantPromptUnlock(t, unlocked)
		close(gate)
		for _, other := range others {
			groups.MustUnlock(t, other)
		}
		f.awaitFree(5 * time.Second)
	})
}

// The hold has two of three members, and one of them is flushed. Releasing only the other
// does not prove that the hold lasted, so Unlock and Err return ErrLost. No key remains.
func TestUnlockReturnsErrLostIfABareMajorityLostAMember(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		for range 3 {
			f := newQuorumFixture(t, 3)
			other := groups.MustLock(t, f.direct[0])
			h := groups.MustLock(t, f.lock)
			f.servers[2].Do(groups.TestContext(t), "FLUSHALL")
			groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
			groups.WantErr(t, "Err", h.Err(), holdfast.ErrLost)
			groups.MustUnlock(t, other)
			groups.AwaitEmpty(t, f.servers...)
		}
	})
}

// One release only decrements a count, one frees its member and one hangs. The first two
// are a majority, so Unlock does not wait for the third.
func TestAReenteredMemberCountsTowardsUnlocksMajority(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		f.useLongReadTimeout(2)
		h := f.lockAllMembers()
		inner := groups.MustLockWith(t, h.Context(groups.TestContext(t)), f.members[0])
		gate, second := make(chan struct{}), make(chan struct{})
		f.injectFault(1, "rlock.release", faultproxy.Gate(second))
		f.injectFault(2, "rlock.release", faultproxy.Gate(gate))
		unlocked := groups.UnlockAsync(h)
		redistest.Eventually(t, 5*time.Second, "the first member's count is decremented", func() bool {
			return inner.Count() == 2 && f.servers[0].Do(groups.TestContext(t), "HGET", "orders", inner.Owner()).Val() == "1"
		})
		time.AfterFunc(50*time.Millisecond, func() { close(second) })
		wantPromptUnlock(t, unlocked)
		close(gate)
		groups.MustUnlock(t, inner)
		f.awaitFree(5 * time.Second)
	})
}

// Only the third member confirms its release. The hold trusted a majority until then, so
// the release is unconfirmed, but the hold was not lost. Unlock fails with an error that
// only mentions the lost member in its text, and Err returns ErrUnlocked.
func TestUnlockWithOneLostAndOneUnresponsiveMemberIsNotErrLost(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := f.lockAllMembers()
		f.servers[0].Do(groups.TestContext(t), "FLUSHALL")
		f.blackHole(true, 1)
		err := h.Unlock(groups.TestContext(t))
		if err == nil || errors.Is(err, holdfast.ErrLost) {
			t.Errorf("Unlock: got %v, want an error that is not ErrLost", err)
		}
		// The message still mentions the lost member.
		groups.WantErrText(t, "Unlock", err, holdfast.ErrLost.Error())
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrUnlocked)
		f.blackHole(false, 1)
		groups.AwaitEmpty(t, f.servers...)
	})
}

// Two of three keys are deleted before any renewal. Unlock and then Err return ErrLost,
// and the third member is released.
func TestUnlockDetectsALostMajority(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := f.lockAllMembers()
		for _, s := range f.servers[:2] {
			s.Do(groups.TestContext(t), "DEL", "orders")
		}
		groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrLost)
		groups.AwaitEmpty(t, f.servers...)
	})
}

// An owner's operations run one at a time, so a stalled reentry of one member delays that
// member's release. Unlock succeeds without it.
func TestAStalledReentryDoesNotDelayTheReleaseOfAMajority(t *testing.T) {
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := f.lockAllMembers()
		inner := groups.StallReentry(t, f.proxies[0], f.members[0], h)
		unlocked := groups.UnlockAsync(h)
		redistest.Eventually(t, 2*time.Second, "a majority is released", func() bool { return f.lockedServers() <= 1 })
		groups.WantErr(t, "Unlock", <-unlocked, nil)
		inner.Resume()
		if err := <-inner.Ended; err == nil {
			groups.MustUnlock(t, inner.Hold)
		}
		groups.AwaitEmpty(t, f.servers...)
	})
}
