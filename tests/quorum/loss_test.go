package quorum_test

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// Three of five servers fail. The hold ends when their leases can no longer be trusted:
// neither much earlier, nor at a later renewal. Err and Unlock return ErrLost, and Err
// names a member and its server. A new TryLock reports the missing majority.
func TestAQuorumHoldEndsWithTheTrustWindowOfItsMajority(t *testing.T) {
	t.Parallel()
	const lease = 3 * time.Second
	for name, fail := range map[string]func(f *quorumFixture, i int){
		"killed":      func(f *quorumFixture, i int) { f.servers[i].Kill() },
		"black-holed": func(f *quorumFixture, i int) { f.blackHole(true, i) },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newQuorumFixture(t, 5, holdfast.WithWatchdogTimeout(lease))
			start := time.Now()
			h := groups.MustLock(t, f.lock)
			for _, i := range []int{0, 2, 4} {
				fail(f, i)
			}
			redistest.Await(t, 2*lease, "the hold ends", h.Done())
			took := time.Since(start)
			if took > lease+lease/10 {
				t.Errorf("got the loss after %v, want it within the lease of %v", took, lease)
			}
			if took < lease/2 {
				t.Errorf("got the loss after %v, want it near the end of the lease of %v", took, lease)
			}
			groups.WantErr(t, "Err", h.Err(), holdfast.ErrLost)
			groups.WantErrText(t, "Err", h.Err(), `member "orders" on 127.0.0.1:`)
			groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
			_, err := f.lock.TryLock(groups.TestContext(t), 0, 0)
			f.wantNoMajority(err)
			f.awaitFree(3 * lease)
		})
	}
}

// Two of three keys are deleted, which a renewal detects. Err and Unlock return ErrLost,
// and no key remains.
func TestAQuorumHoldIsLostIfAMajorityLosesItsKeys(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3, holdfast.WithWatchdogTimeout(1500*time.Millisecond))
		h := f.lockAllMembers()
		for _, s := range f.servers[:2] {
			s.Do(groups.TestContext(t), "DEL", "orders")
		}
		redistest.Await(t, 5*time.Second, "the hold ends", h.Done())
		groups.WantErr(t, "Err", h.Err(), holdfast.ErrLost)
		groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
		groups.AwaitEmpty(t, f.servers...)
	})
}

// Two of three keys are deleted, and a reentry comes before the next renewal. It returns
// ErrLost and ends the outer hold, and no key remains.
func TestReentryDetectsALostMajority(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newQuorumFixture(t, 3)
		h := f.lockAllMembers()
		for _, s := range f.servers[:2] {
			s.Do(groups.TestContext(t), "DEL", "orders")
		}
		_, err := f.lock.Lock(h.Context(groups.TestContext(t)))
		groups.WantErr(t, "the reentry", err, holdfast.ErrLost)
		groups.WantErr(t, "the outer hold", h.Err(), holdfast.ErrLost)
		groups.AwaitEmpty(t, f.servers...)
	})
}
