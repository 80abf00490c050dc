package quorum_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// These tests check that clients agree on the gate of a quorum lock. Callers at different
// gates overtake each other, and a release may notify only the queue of its own gate.

// queues returns how many advisory queues each server has for name, which is 0 or 1.
func (f *loadFixture) queues(name string) (counts []int) {
	for _, s := range f.Servers {
		counts = append(counts, groups.CountKeys(f.T, s, keys.AdvisoryQueue(name)))
	}
	return counts
}

// wantToWaitAtTheFirstServer checks that p's next call for name joins the advisory queue of
// only that server. It then unlocks held, which blocks the call.
func (f *loadFixture) wantToWaitAtTheFirstServer(p groups.Process, name string, held holdfast.Hold) {
	f.Helper()
	w := fixture.StartWaiter(f.Context(), p.Quorum(name))
	time.Sleep(200 * ms)
	if got, want := f.queues(name), []int{1, 0, 0}; !slices.Equal(got, want) {
		f.Errorf("%s: got %v queues on the servers, want %v", name, got, want)
	}
	groups.MustUnlock(f.T, held)
	redistest.Await(f.T, time.Second, "the waiter acquires", w.Done)
	groups.WantErr(f.T, "Lock", w.Err, nil)
	groups.MustUnlock(f.T, w.Hold)
}

// stallFirstGate pauses the first server while p waits there, until p's probe has failed.
func (f *loadFixture) stallFirstGate(p, holder groups.Process) {
	f.Helper()
	f.contend(p, holder, "another")
	held := groups.MustLock(f.T, holder.Quorum("another"))
	w := fixture.StartWaiter(f.Context(), p.Quorum("another"))
	time.Sleep(20 * ms)
	groups.WantErr(f.T, "Pause", f.Servers[0].Pause(), nil)
	time.Sleep(1200 * ms)
	groups.WantErr(f.T, "Resume", f.Servers[0].Resume(), nil)
	groups.MustUnlock(f.T, held)
	redistest.Await(f.T, time.Second, "the waiter acquires", w.Done)
	groups.WantErr(f.T, "Lock", w.Err, nil)
	groups.MustUnlock(f.T, w.Hold)
	time.Sleep(100 * ms)
}

// After about a second, a waiter reads the gate's holder and then those of the other members.
// A release between these reads must not look like a gate that blocks a free lock.
func TestAReleaseDuringAProbeDoesNotMoveTheGate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const roundTrip = 10 * ms
		f := newLoadFixture(t, 3, roundTrip)
		f.Servers[2].SetRoundTrip(roundTrip + ms) // so that the first server is among those that reply
		holder, waiter := f.NewProcess(), f.NewProcess()
		for hold := time.Second; hold < time.Second+8*roundTrip; hold += roundTrip / 2 {
			name := fmt.Sprint("held for ", hold)
			held := groups.MustLock(t, holder.Quorum(name))
			w := fixture.StartWaiter(t.Context(), waiter.Quorum(name))
			time.Sleep(hold)
			groups.MustUnlock(t, held)
			redistest.Await(t, time.Second, "the waiter acquires", w.Done)
			groups.WantErr(t, "Lock", w.Err, nil)
			f.wantToWaitAtTheFirstServer(waiter, name, w.Hold)
		}
	})
}

// The client has not heard from the first two servers since their stall. If it waited at the
// third, callers at three gates could each keep the others from a majority.
func TestNoCallWaitsAtTheLastServerAfterTheOthersHaveStalled(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		p, holder := f.connect(f.NewProcess()), f.connect(f.NewProcess())
		f.contend(p, holder, "orders")
		held := groups.MustLock(t, holder.Quorum("orders"))
		time.Sleep(5 * ms)
		for _, s := range f.Servers[:2] {
			s.SetRoundTrip(time.Second)
		}
		_, err := p.Quorum("another").TryLock(t.Context(), 0, 400*ms)
		groups.WantErr(t, "TryLock during the stall", err, holdfast.ErrUnavailable)
		time.Sleep(ms) // the round's votes end after the call
		for _, s := range f.Servers[:2] {
			s.SetRoundTrip(ms)
		}

		w := fixture.StartWaiter(t.Context(), p.Quorum("orders"))
		time.Sleep(200 * ms)
		// Either of the first two servers may be the one whose reply decides the round.
		if got := f.queues("orders"); got[0]+got[1] != 1 || got[2] != 0 {
			t.Errorf("got %v queues on the servers, want one on the first or second", got)
		}
		groups.MustUnlock(t, held)
		redistest.Await(t, time.Second, "the waiter acquires", w.Done)
		groups.WantErr(t, "Lock", w.Err, nil)
		groups.MustUnlock(t, w.Hold)
	})
}

// After a stall, the callers are split between two gates. One that kept its turn at the first
// behind all waiters of the second would look like a stale key, and prolong the split.
func TestACallThatKeepsATurnGoesFirstAtTheNextGate(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		turn   int
		stalls bool
	}{"a turn at the first server": {0, true}, "a turn at the second": {1, true}, "not without a stall": {1, false}} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f, turn := newLoadFixture(t, 3, ms), c.turn
			p, other := f.connect(f.NewProcess()), f.connect(f.NewProcess())
			if c.stalls {
				f.stallFirstGate(p, other)
			}
			if turn == 1 { // only the first server has failed a probe, and is now too slow for a gate
				f.Servers[0].SetRoundTrip(10 * ms)
				f.connect(f.connect(p))
			}
			f.contend(p, other, "orders")
			time.Sleep(50 * ms) // for the slow server's releases
			held := groups.MustLock(t, other[2].MultiLock(other[1-turn].RLock("orders"), other[2].RLock("orders")))
			var waiters sync.WaitGroup
			var served atomic.Int32
			for range 5 {
				member := f.NewProcess()[turn+1].RLock("orders")
				waiters.Go(func() {
					groups.WantErr(t, "a waiter at the next gate", member.Do(t.Context(), func(context.Context) error {
						served.Add(1)
						time.Sleep(20 * ms)
						return nil
					}), nil)
				})
			}
			time.Sleep(100 * ms)
			ahead := groups.MustLock(t, other[turn].RLock("orders"))
			w := fixture.StartWaiter(t.Context(), groups.OpenQuorum(p))
			time.Sleep(10 * ms)
			if turn == 0 {
				waiters.Go(func() {
					groups.WantErr(t, "the waiter behind the turn", groups.OpenQuorum(p).Do(t.Context(), f.Work(ms, "orders")), nil)
				})
			}
			time.Sleep(10 * ms)
			groups.MustUnlock(t, ahead)
			time.Sleep(30 * ms)
			if groups.CountKeys(t, f.Servers[turn], "orders") != 1 {
				t.Error("got no turn at the gate, want the call to keep it")
			}

			groups.MustUnlock(t, held)
			redistest.Await(t, time.Second, "the call acquires", w.Done)
			groups.WantErr(t, "Lock", w.Err, nil)
			if got := served.Load(); (got == 0) != c.stalls {
				t.Errorf("got %d waiters served before the call, want none only after a stall", got)
			}
			groups.MustUnlock(t, w.Hold)
			waiters.Wait()
		})
	}
}

// The first server replies after each round has been decided. If only the losers moved their
// gate there, the first winner would keep acquiring the faster majority.
func TestContendersTakeTurnsAlthoughTheFirstServerIsSlower(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		defer f.Stop()
		processes := []groups.Process{f.NewProcess(), f.NewProcess(), f.NewProcess(), f.NewProcess()}
		for _, p := range processes {
			groups.MustUnlock(t, groups.MustLock(t, p.Quorum("connects")))
		}
		time.Sleep(time.Second)
		f.Servers[0].SetRoundTrip(5 * ms)
		var loops []*groups.Loop
		for _, p := range processes {
			loops = append(loops, f.KeepBusy(groups.OpenQuorum(p), 20*ms))
			time.Sleep(2 * ms)
		}
		if got := f.Measure(2*time.Second, loops); got.LeastShare < 0.5 {
			t.Errorf("got %+v, want half an even share", got)
		}
	})
}
