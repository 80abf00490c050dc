package multilock_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// These tests check that clients agree on the gate of a quorum lock. Callers at different
// gates overtake each other, and a release may notify only the queue of its own gate.

// wantToWaitAtTheFirstServer checks that p's next call for name joins the advisory queue of
// only that server. It then unlocks held, which blocks the call.
func (f *loadFixture) wantToWaitAtTheFirstServer(p process, name string, held holdfast.Hold) {
	f.Helper()
	w := fixture.StartWaiter(f.Context(), p.quorum(name))
	time.Sleep(200 * ms)
	var got []int
	for _, s := range f.servers {
		got = append(got, countKeys(f.T, s, keys.AdvisoryQueue(name)))
	}
	if want := []int{1, 0, 0}; !slices.Equal(got, want) {
		f.Errorf("%s: got %v queues on the servers, want %v", name, got, want)
	}
	mustUnlock(f.T, held)
	redistest.Await(f.T, time.Second, "the waiter acquires", w.Done)
	wantErr(f.T, "Lock", w.Err, nil)
	mustUnlock(f.T, w.Hold)
}

// After about a second, a waiter reads the gate's holder and then those of the other members.
// A release between these reads must not look like a gate that blocks a free lock.
func TestAReleaseDuringAProbeDoesNotMoveTheGate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const roundTrip = 10 * ms
		f := newLoadFixture(t, 3, roundTrip)
		f.servers[2].SetRoundTrip(roundTrip + ms) // so that the first server is among those that reply
		holder, waiter := f.newProcess(), f.newProcess()
		for hold := time.Second; hold < time.Second+8*roundTrip; hold += roundTrip / 2 {
			name := fmt.Sprint("held for ", hold)
			held := mustLock(t, holder.quorum(name))
			w := fixture.StartWaiter(t.Context(), waiter.quorum(name))
			time.Sleep(hold)
			mustUnlock(t, held)
			redistest.Await(t, time.Second, "the waiter acquires", w.Done)
			wantErr(t, "Lock", w.Err, nil)
			f.wantToWaitAtTheFirstServer(waiter, name, w.Hold)
		}
	})
}

// The first server replies after each round has been decided. If only the losers moved their
// gate there, the first winner would keep acquiring the faster majority.
func TestContendersTakeTurnsAlthoughTheFirstServerIsSlower(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		defer f.stop()
		processes := []process{f.newProcess(), f.newProcess(), f.newProcess(), f.newProcess()}
		for _, p := range processes {
			mustUnlock(t, mustLock(t, p.quorum("connects")))
		}
		time.Sleep(time.Second)
		f.servers[0].SetRoundTrip(5 * ms)
		var loops []*loop
		for _, p := range processes {
			loops = append(loops, f.keepBusy(openQuorum(p), 20*ms))
			time.Sleep(2 * ms)
		}
		if got := f.measure(2*time.Second, loops); got.leastShare < 0.5 {
			t.Errorf("got %+v, want half an even share", got)
		}
	})
}
