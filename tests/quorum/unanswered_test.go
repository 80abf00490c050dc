package quorum_test

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// afterRoundTimeout is longer than a round waits for a member's reply.
const afterRoundTimeout = 600 * time.Millisecond

// withholdRepliesAndReleases lets server i execute acquires and renewals, but withholds
// their replies, and all releases, until open is closed.
func (f *quorumFixture) withholdRepliesAndReleases(i int, open <-chan struct{}) {
	f.proxies[i].Decide(func(cmd faultproxy.Command) faultproxy.Decision {
		switch {
		case cmd.Runs("rlock.release"):
			return faultproxy.GateRequest(open)
		case slices.Contains(cmd.Args, "orders"):
			return faultproxy.Gate(open)
		}
		return faultproxy.Pass
	})
}

// disconnect closes member i's connections and refuses new ones. When it returns, no
// earlier round is waiting for that member.
func (f *quorumFixture) disconnect(i int) {
	f.Helper()
	if err := f.proxies[i].Refuse(true); err != nil {
		f.Fatal(err)
	}
	f.proxies[i].KillAll()
	time.Sleep(afterRoundTimeout)
}

// wantUnlockToFail blocks member 2's release and checks that Unlock fails. All three
// servers have the key, and only member 1 can be released, so a majority may stay locked.
func (f *quorumFixture) wantUnlockToFail(h holdfast.Hold, open <-chan struct{}) {
	f.Helper()
	f.injectFault(2, "rlock.release", faultproxy.GateRequest(open))
	if n := f.lockedServers(); n != 3 {
		f.Errorf("before Unlock: got the key on %d servers, want 3", n)
	}
	groups.WantErrText(f.T, "Unlock", h.Unlock(groups.TestContext(f.T)), `member "orders" on 127.0.0.1:`)
}

// One member's acquire was executed without a reply, and another's release hangs.
// Together they may be a majority, so Unlock must not report success.
func TestUnlockCountsAnUnansweredAcquireAsPossiblyHeld(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		gate := make(chan struct{})
		f.withholdRepliesAndReleases(0, gate)
		// Returns with a majority, possibly before server 0 has executed its acquire.
		h := groups.MustLock(t, f.lock)
		redistest.Eventually(t, 5*time.Second, "the acquire is executed", func() bool { return groups.CountKeys(t, f.servers[0], "orders") == 1 })
		f.blackHole(true, 0)
		f.wantUnlockToFail(h, gate)
		close(gate)
		f.blackHole(false, 0)
		f.awaitFree(5 * time.Second)
	})
}

// The member's acquire was executed without a reply, and its duplicates fail to connect.
// That the last send failed does not mean that nothing was executed. When another
// member's release hangs, a majority may stay locked, so Unlock must fail.
func TestUnlockCountsAnUnansweredAcquireAfterADisconnect(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		gate := make(chan struct{})
		f.withholdRepliesAndReleases(0, gate)
		h := groups.MustLock(t, f.lock)
		redistest.Eventually(t, 5*time.Second, "the acquire is executed", func() bool { return groups.CountKeys(t, f.servers[0], "orders") == 1 })
		f.disconnect(0)
		f.wantUnlockToFail(h, gate)
		close(gate)
		_ = f.proxies[0].Refuse(false)
		f.awaitFree(5 * time.Second)
	})
}

// The key from an earlier round may still exist, although the winning round could not
// even connect to that server. When another member's release hangs, a majority may stay
// locked, so Unlock must fail.
func TestUnlockCountsAnUnansweredAcquireOfAnEarlierRound(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		other := groups.MustLock(t, f.direct[1])
		gate := make(chan struct{})
		f.withholdRepliesAndReleases(0, gate)
		type res struct {
			h   holdfast.Hold
			err error
		}
		got := make(chan res, 1)
		go func() {
			h, err := f.lock.TryLock(groups.TestContext(t), 15*time.Second, 0)
			got <- res{h, err}
		}()
		redistest.Eventually(t, 5*time.Second, "the acquire is executed", func() bool { return groups.CountKeys(t, f.servers[0], "orders") == 1 })
		time.Sleep(afterRoundTimeout) // that round times out
		f.disconnect(0)               // the next one cannot connect
		groups.MustUnlock(t, other)
		r := <-got
		groups.WantErr(t, "TryLock", r.err, nil)
		f.wantUnlockToFail(r.h, gate)
		close(gate)
		_ = f.proxies[0].Refuse(false)
	})
}

// The keeper tries to add a missing member to the hold and gets no reply. That member may
// be locked as well. When another member's release hangs, a majority may stay locked, so
// Unlock must fail.
func TestUnlockCountsAnUnansweredAcquireOfTheKeeper(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(3*time.Second))
		other := groups.MustLock(t, f.direct[0])
		h := groups.MustLock(t, f.lock)
		gate := make(chan struct{})
		f.withholdRepliesAndReleases(0, gate)
		groups.MustUnlock(t, other)
		redistest.Eventually(t, 5*time.Second, "the keeper's acquire is executed", func() bool { return groups.CountKeys(t, f.servers[0], "orders") == 1 })
		time.Sleep(afterRoundTimeout) // the acquire times out
		f.wantUnlockToFail(h, gate)
		close(gate)
	})
}

// The member's trust window has ended, but Redis executed the renewals and has the key.
// The hold stays valid. When another member's release hangs, a majority may stay locked,
// so Unlock must fail.
func TestUnlockCountsAMemberWithUnansweredRenewals(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(3*time.Second))
		// This hold is renewed, but has no keeper that would reacquire the member.
		h := f.lockAllMembers(holdfast.WithMaxHold(time.Minute))
		gate := make(chan struct{})
		f.withholdRepliesAndReleases(0, gate)
		time.Sleep(3200 * time.Millisecond) // the member's trust window ends
		groups.WantErr(t, "Err", h.Err(), nil)
		f.wantUnlockToFail(h, gate)
		close(gate)
	})
}
