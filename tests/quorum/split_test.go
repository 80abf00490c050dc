package quorum_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// leaveStaleKey locks name on one server, as a process does that is killed during an acquire.
func (f *loadFixture) leaveStaleKey(server int, name string) {
	f.Servers[server].Do(f.Context(), "EVAL",
		"redis.call('HSET', KEYS[1], 'dead:1000000000000001', 1) return redis.call('EXPIRE', KEYS[1], 30)", 1, name)
}

// wantOneWinner makes all processes try a lock at the same instant.
func (f *loadFixture) wantOneWinner(processes []groups.Process, wait time.Duration, open func(groups.Process) holdfast.Lock) {
	f.Helper()
	holds, errs := group.Parallel(processes, func(p groups.Process) (holdfast.Hold, error) {
		return open(p).TryLock(f.Context(), wait, 0)
	})
	winners := 0
	for i, h := range holds {
		if errs[i] != nil {
			groups.WantErr(f.T, "TryLock", errs[i], holdfast.ErrNotAcquired)
			continue
		}
		winners++
		groups.MustUnlock(f.T, h)
	}
	if winners != 1 {
		f.Errorf("%s with a wait of %v: got %d winners, want 1", open(processes[0]).Name(), wait, winners)
	}
	time.Sleep(3 * time.Second)
}

// Each caller gets the member in its own zone, so the first vote is always split.
func TestConcurrentSingleAttemptsHaveOneWinner(t *testing.T) {
	t.Parallel()
	for _, n := range []int{2, 3, 4, 5} {
		redistest.RunVirtual(t, fmt.Sprint(n, " zones"), func(t *testing.T) {
			f := newLoadFixture(t, n, redistest.RoundTrip)
			var processes []groups.Process
			for _, z := range equidistantZones(n, 4*ms) {
				processes = append(processes, f.connect(f.newProcessIn(z)))
			}
			for _, wait := range []time.Duration{0, ms} {
				f.wantOneWinner(processes, wait, groups.OpenQuorum)
				f.wantOneWinner(processes, wait, openMultiOfQuorum)
			}
			if groups.AwaitEmpty(t, f.Servers...); n == 2 {
				return // it tolerates no failure
			}
			for i := range n {
				name := fmt.Sprint("stale on ", i)
				f.leaveStaleKey(i, name)
				f.wantOneWinner(processes, 0, func(p groups.Process) holdfast.Lock { return p.Quorum(name) })
			}
			f.Servers[0].SetRoundTrip(30 * ms)
			f.wantOneWinner(processes, 0, groups.OpenQuorum)
			groups.WantErr(t, "Pause", f.Servers[0].Pause(), nil)
			f.wantOneWinner(processes, 0, groups.OpenQuorum)
			f.Servers[0].Kill()
			f.wantOneWinner(processes, 0, groups.OpenQuorum)
		})
	}
}

// The caller keeps the first half while it retries the second.
func TestHalfOfTheMembersIsBusyAndNoMajority(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 4, ms)
		f.leaveStaleKey(2, "orders")
		f.leaveStaleKey(3, "orders")
		for _, z := range []zone{{0, 0, 4 * ms, 4 * ms}, {4 * ms, 4 * ms, 0, 0}} {
			p := f.connect(f.newProcessIn(z))
			for _, l := range []holdfast.Lock{groups.OpenQuorum(p), openMultiOfQuorum(p)} {
				for _, wait := range []time.Duration{0, time.Second} {
					ctx, cancel := context.WithTimeout(t.Context(), wait+100*ms)
					_, err := l.TryLock(ctx, wait, 0)
					groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
					groups.WantErr(t, "the context", ctx.Err(), nil)
					cancel()
					groups.AwaitEmpty(t, f.Servers[:2]...)
				}
			}
		}
	})
}

// The caller releases the last member while it waits for the slow first one. Unless another
// owner takes that member meanwhile, the caller acquires it again.
func TestAMemberThatWasWithdrawnIsNoVote(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		p, other := f.connect(f.newProcessIn(zone{50 * ms, 0, 0})), f.connect(f.NewProcess())
		f.leaveStaleKey(1, "orders")
		groups.MustUnlock(t, groups.MustLock(t, groups.OpenQuorum(p), holdfast.WithWait(0)))
		time.AfterFunc(20*ms, func() {
			_, err := other[2].RLock("orders").TryLock(t.Context(), 0, time.Minute)
			groups.WantErr(t, "TryLock of the member", err, nil)
		})
		_, err := groups.OpenQuorum(p).TryLock(t.Context(), 0, 0)
		groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
		groups.AwaitEmpty(t, f.Servers[0])
	})
}

// The standbys keep acquiring the member that the holder has lost, and keep it for a while.
// A grace period would keep them from it.
func TestAHoldIsRestoredAlthoughStandbysCompeteForItsMember(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	noGrace := holdfast.WithFailoverGrace(0)
	for _, c := range []struct{ wait, lease time.Duration }{{0, 0}, {400 * ms, 3 * time.Second}} {
		redistest.RunVirtual(t, fmt.Sprint(c.wait, " ", c.lease), func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			l := groups.OpenQuorum(f.connect(f.NewProcess(noGrace, holdfast.WithWatchdogTimeout(3*time.Second))))
			h := groups.MustLock(t, l, holdfast.WithLease(c.lease))
			for range 10 {
				standby := groups.OpenQuorum(f.NewProcess(noGrace))
				time.Sleep(80 * ms)
				f.Repeat(50*ms, func(ctx context.Context) error {
					_, _ = standby.TryLock(ctx, c.wait, 0)
					return nil
				})
			}
			groups.WantErr(t, "Extend", h.Extend(t.Context(), 3*time.Second), nil)
			for i := range 10 {
				if time.Sleep(500 * ms); i%8 == 0 {
					f.Servers[i/8].Do(t.Context(), "FLUSHALL")
				}
				groups.WantErr(t, "Extend", h.Extend(t.Context(), 3*time.Second), nil)
			}
			f.Stop()
			groups.MustUnlock(t, h)
		})
	}
}
