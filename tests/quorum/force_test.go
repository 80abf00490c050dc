package quorum_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// A dead holder lacks the first member, which a caller keeps while it waits at a gate or breaks
// a tie. After ForceUnlock, that caller gets the second member, and a newcomer gets the others.
func TestAKeptMemberThatWasForceUnlockedIsNoVote(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ wait, forceAfter time.Duration }{
		{5 * time.Second, 50 * ms}, {5 * time.Second, 300 * ms}, {0, 4 * ms}, {0, 7 * ms}, {0, 10 * ms}, {0, 13 * ms},
	} {
		redistest.RunVirtual(t, fmt.Sprint("a wait of ", c.wait, ", forced after ", c.forceAfter), func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			caller := f.connect(f.newProcessIn(zone{2 * ms, 2 * ms, 2 * ms}))
			newcomer, operator := f.connect(f.newProcessIn(zone{0, 20 * ms, 0})), f.connect(f.NewProcess())
			f.contend(caller, operator, "orders")
			time.Sleep(20 * ms)
			f.leaveStaleKey(1, "orders")
			f.leaveStaleKey(2, "orders")
			errs := make(chan error, 2)
			tryLock := func(p groups.Process, wait time.Duration) {
				_, err := groups.OpenQuorum(p).TryLock(t.Context(), wait, 0)
				errs <- err
			}
			go tryLock(caller, c.wait)
			time.Sleep(c.forceAfter)
			_, err := groups.OpenQuorum(operator).ForceUnlock(t.Context())
			groups.WantErr(t, "ForceUnlock", err, nil)
			tryLock(newcomer, 0)
			winner, loser := <-errs, <-errs
			if winner != nil {
				winner, loser = loser, winner
			}
			groups.WantErr(t, "one call", winner, nil)
			groups.WantErr(t, "the other call", loser, holdfast.ErrNotAcquired)
		})
	}
}
