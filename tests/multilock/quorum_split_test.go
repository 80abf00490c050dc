package multilock_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/group"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// leaveStaleKey locks name on one server, as a process does that is killed during an acquire.
func (f *loadFixture) leaveStaleKey(server int, name string) {
	f.servers[server].Do(f.Context(), "EVAL",
		"redis.call('HSET', KEYS[1], 'dead:1', 1) return redis.call('EXPIRE', KEYS[1], 30)", 1, name)
}

// wantOneWinner makes all processes try a lock at the same instant.
func (f *loadFixture) wantOneWinner(processes []process, wait time.Duration, open func(process) holdfast.Lock) {
	f.Helper()
	holds, errs := group.Parallel(processes, func(p process) (holdfast.Hold, error) {
		return open(p).TryLock(f.Context(), wait, 0)
	})
	winners := 0
	for i, h := range holds {
		if errs[i] != nil {
			wantErr(f.T, "TryLock", errs[i], holdfast.ErrNotAcquired)
			continue
		}
		winners++
		mustUnlock(f.T, h)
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
			var processes []process
			for _, z := range equidistantZones(n, 4*ms) {
				processes = append(processes, f.connect(f.newProcessIn(z)))
			}
			for _, wait := range []time.Duration{0, ms} {
				f.wantOneWinner(processes, wait, openQuorum)
				f.wantOneWinner(processes, wait, openMultiOfQuorum)
			}
			if awaitEmpty(t, f.servers...); n == 2 {
				return // it tolerates no failure
			}
			for i := range n {
				name := fmt.Sprint("stale on ", i)
				f.leaveStaleKey(i, name)
				f.wantOneWinner(processes, 0, func(p process) holdfast.Lock { return p.quorum(name) })
			}
			f.servers[0].SetRoundTrip(30 * ms)
			f.wantOneWinner(processes, 0, openQuorum)
			wantErr(t, "Pause", f.servers[0].Pause(), nil)
			f.wantOneWinner(processes, 0, openQuorum)
			f.servers[0].Kill()
			f.wantOneWinner(processes, 0, openQuorum)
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
			for _, l := range []holdfast.Lock{openQuorum(p), openMultiOfQuorum(p)} {
				for _, wait := range []time.Duration{0, time.Second} {
					ctx, cancel := context.WithTimeout(t.Context(), wait+100*ms)
					_, err := l.TryLock(ctx, wait, 0)
					wantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
					wantErr(t, "the context", ctx.Err(), nil)
					cancel()
					awaitEmpty(t, f.servers[:2]...)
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
		p, other := f.connect(f.newProcessIn(zone{50 * ms, 0, 0})), f.connect(f.newProcess())
		f.leaveStaleKey(1, "orders")
		mustUnlock(t, mustLock(t, openQuorum(p), holdfast.WithWait(0)))
		time.AfterFunc(20*ms, func() {
			_, err := other[2].RLock("orders").TryLock(t.Context(), 0, time.Minute)
			wantErr(t, "TryLock of the member", err, nil)
		})
		_, err := openQuorum(p).TryLock(t.Context(), 0, 0)
		wantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
		awaitEmpty(t, f.servers[0])
	})
}

// The standbys keep acquiring the member that the holder has lost, and keep it for a while.
func TestAHoldIsRestoredAlthoughStandbysCompeteForItsMember(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, c := range []struct{ wait, lease time.Duration }{{0, 0}, {400 * ms, 3 * time.Second}} {
		redistest.RunVirtual(t, fmt.Sprint(c.wait, " ", c.lease), func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.stop()
			l := openQuorum(f.connect(f.newProcess(holdfast.WithWatchdogTimeout(3 * time.Second))))
			h := mustLock(t, l, holdfast.WithLease(c.lease))
			for range 10 {
				standby := openQuorum(f.newProcess())
				time.Sleep(80 * ms)
				f.repeat(50*ms, func(ctx context.Context) error {
					_, _ = standby.TryLock(ctx, c.wait, 0)
					return nil
				})
			}
			wantErr(t, "Extend", h.Extend(t.Context(), 3*time.Second), nil)
			for i := range 10 {
				if time.Sleep(500 * ms); i%8 == 0 {
					f.servers[i/8].Do(t.Context(), "FLUSHALL")
				}
				wantErr(t, "Extend", h.Extend(t.Context(), 3*time.Second), nil)
			}
			f.stop()
			mustUnlock(t, h)
		})
	}
}
