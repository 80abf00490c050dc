package quorum_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// In these tests, a dead process has left its key on the server at which callers wait.

// withAndWithoutHKEYS runs test on three servers, whose ACL may forbid reading a lock's owner.
func withAndWithoutHKEYS(t *testing.T, test func(f *loadFixture)) {
	for _, rule := range []string{"+hkeys", "-hkeys"} {
		redistest.RunVirtual(t, rule, func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			for _, s := range f.Servers {
				s.Do(t.Context(), "ACL", "SETUSER", "default", rule)
			}
			test(f)
		})
	}
}

// contend makes p wait for name once, so that its next call expects a queue.
func (f *loadFixture) contend(p, holder groups.Process, name string) {
	held := groups.MustLock(f.T, holder.Quorum(name))
	time.AfterFunc(20*ms, func() { _ = held.Unlock(f.Context()) })
	groups.MustUnlock(f.T, groups.MustLock(f.T, p.Quorum(name)))
	time.Sleep(5 * ms)
}

func TestAStaleKeyBlocksNoCallHoweverShortItsWait(t *testing.T) {
	t.Parallel()
	withAndWithoutHKEYS(t, func(f *loadFixture) {
		p, holder := f.connect(f.NewProcess()), f.connect(f.NewProcess())
		for _, wait := range []time.Duration{2 * time.Second, 150 * ms, 30 * ms, 16 * ms, 12 * ms, 8 * ms, 3 * ms, ms, 0} {
			for _, heldFor := range []time.Duration{0, wait*9/10 - 5*ms} {
				name := fmt.Sprint("a wait of ", wait, " behind ", heldFor)
				f.contend(p, holder, name)
				f.leaveStaleKey(0, name)
				if heldFor > 0 {
					held := groups.MustLock(f.T, holder.Quorum(name), holdfast.WithWait(0))
					time.AfterFunc(heldFor, func() { _ = held.Unlock(f.Context()) })
				}
				for range 2 {
					if err := p.Quorum(name).Do(f.Context(), f.Work(ms, name), holdfast.WithWait(wait)); err != nil {
						f.Errorf("got %v, want nil", err)
					}
				}
			}
		}
	})
}

// These calls have no deadline from which to tell how soon they must leave the gate.
func TestAStaleKeyDoesNotBlockCallsThatAreCanceled(t *testing.T) {
	t.Parallel()
	withAndWithoutHKEYS(t, func(f *loadFixture) {
		p := f.connect(f.NewProcess())
		f.contend(p, f.NewProcess(), "orders")
		f.leaveStaleKey(0, "orders")
		for i := range 20 {
			ctx, cancel := context.WithCancel(f.Context())
			time.AfterFunc(100*ms, cancel)
			if err := groups.OpenQuorum(p).Do(ctx, f.Work(ms, "orders")); err != nil && i > 1 {
				f.Errorf("call %d: got %v, want nil", i, err)
			}
			<-ctx.Done()
		}
	})
}

func TestContendersKeepTheirPaceWhileAKeyIsStale(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	withAndWithoutHKEYS(t, func(f *loadFixture) {
		f.leaveStaleKey(0, "orders")
		var loops []*groups.Loop
		for range 4 {
			loops = append(loops, f.KeepBusy(groups.OpenQuorum(f.NewProcess()), 50*ms))
		}
		time.Sleep(2 * time.Second)
		if got := f.Measure(6*time.Second, loops); got.PerSecond < 17 || got.LeastShare < 0.8 {
			f.Errorf("got %+v, want 17 a second and even shares", got)
		}
	})
}

// The call has a turn at the first member when it recognizes the second as stale. If it then
// waited behind its own turn, it could acquire that member again and count it twice.
func TestACallThatReturnsToAGateHasOnlyOneVoteThere(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		p, other := f.connect(f.NewProcess()), f.connect(f.NewProcess())
		f.contend(p, other, "orders")
		f.leaveStaleKey(1, "orders")
		groups.MustLock(t, other[2].RLock("orders"), holdfast.WithLease(20*ms))
		groups.MustUnlock(t, groups.MustLock(t, groups.OpenQuorum(p), holdfast.WithWait(400*ms)))
		time.Sleep(300 * ms) // until p no longer avoids the stale member
		f.leaveStaleKey(2, "orders")
		time.AfterFunc(50*ms, func() { _, _ = other[0].RLock("orders").ForceUnlock(t.Context()) })
		_, err := groups.OpenQuorum(p).TryLock(t.Context(), 3*time.Second, 0)
		groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
		groups.AwaitEmpty(t, f.Servers[0])
	})
}

func TestAStaleKeyBlocksNoCallThatNeedsASlowServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		f.Servers[2].SetRoundTrip(30 * ms)
		p, holder := f.connect(f.NewProcess()), f.connect(f.NewProcess())
		for stale := range 2 {
			for _, wait := range []time.Duration{5 * ms, 50 * ms, 150 * ms, 300 * ms} {
				name := fmt.Sprint("a wait of ", wait, ", stale on ", stale)
				f.contend(p, holder, name)
				time.Sleep(200 * ms) // for the slow server's releases
				f.leaveStaleKey(stale, name)
				for range 2 {
					groups.WantErr(t, name, p.Quorum(name).Do(t.Context(), f.Work(ms), holdfast.WithWait(wait)), nil)
				}
			}
		}
	})
}

// Calls arrive at eight times the rate that the slow server allows, which is about 24 a second.
func TestAnOverloadedLockKeepsWorkingWithAStaleKeyAndASlowServer(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for stale := range 2 {
		redistest.RunVirtual(t, fmt.Sprint("stale on ", stale), func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			f.Servers[2].SetRoundTrip(30 * ms)
			processes := []groups.Process{f.connect(f.NewProcess()), f.connect(f.NewProcess())}
			f.leaveStaleKey(stale, "orders")
			var completed atomic.Int64
			for i := range 1000 {
				f.Callers.Go(func() {
					if groups.OpenQuorum(processes[i%2]).Do(f.Ctx, f.Work(10*ms, "orders"), holdfast.WithWait(300*ms)) == nil {
						completed.Add(1)
					}
				})
				time.Sleep(5 * ms)
			}
			if got := completed.Load(); got < 60 {
				t.Errorf("got %d completed calls in 5 s, want at least 60", got)
			}
		})
	}
}

// Each probe finds a majority free, but the last server refuses to grant the lock.
func TestAStaleKeyAndAFullServerCauseNoBusyLoop(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		f.leaveStaleKey(0, "orders")
		f.Servers[2].Do(t.Context(), "CONFIG", "SET", "maxmemory", "1")
		_, err := groups.OpenQuorum(f.NewProcess()).TryLock(t.Context(), 5*time.Second, 0)
		groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
		if got := f.RequestCount(); got > 300 {
			t.Errorf("got %d requests, want at most 300", got)
		}
	})
}
