package quorum_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// In these tests, many callers of one process wait for a quorum lock, and share their probes.

// probeInterval is the time between two probes of a call with a long wait and lease.
const probeInterval = 500 * ms

// startWaiters starts n loops, evenly spread over a probe interval.
func (f *loadFixture) startWaiters(n int, l holdfast.Lock, hold time.Duration) (loops []*groups.Loop) {
	for range n {
		loops = append(loops, f.KeepBusy(l, hold))
		time.Sleep(probeInterval / time.Duration(n))
	}
	return loops
}

func TestTheCostOfATurnDoesNotGrowWithTheWaiters(t *testing.T) {
	redistest.QuickRows(t, "short_holds|a_dead_server")
	t.Parallel()
	for name, c := range map[string]struct {
		hold    time.Duration
		prepare func(*loadFixture)
	}{
		"short holds": {100 * ms, func(*loadFixture) {}},
		"long holds":  {time.Second, func(*loadFixture) {}},
		// Without advisory queues, all gates are unsuitable, as they can seem to an overloaded client.
		"no suitable gate": {100 * ms, func(f *loadFixture) {
			for _, s := range f.Servers {
				s.Do(f.Context(), "ACL", "SETUSER", "default", "-zadd")
			}
		}},
		"a dead server": {time.Second, func(f *loadFixture) { f.Servers[2].Kill(); f.Servers = f.Servers[:2] }},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			const waiters, period = 300, 4 * time.Second
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			p := f.connect(f.NewProcess())
			c.prepare(f)
			f.startWaiters(waiters, groups.OpenQuorum(p), c.hold)
			time.Sleep(2 * time.Second)
			before := f.RequestCount()
			time.Sleep(period)
			// Separate probes would need about 600 a second.
			if got := (f.RequestCount() - before) / int64(period/time.Second); got > 150 {
				t.Errorf("got %d requests a second, want at most 150", got)
			}
		})
	}
}

// The waiters at a gate differ in their waits, and some give up while others share their reads.
func TestAllWaitersOfAProcessLeaveAUselessGate(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fault func(*loadFixture)
		limit time.Duration
	}{
		"killed": {func(f *loadFixture) { f.Servers[0].Kill() }, 1500 * ms},
		"paused": {func(f *loadFixture) {
			groups.WantErr(f.T, "Pause", f.Servers[0].Pause(), nil)
			f.Cleanup(func() { _ = f.Servers[0].Resume() })
		}, 1500 * ms},
		"stale": {func(f *loadFixture) { f.leaveStaleKey(0, "orders") }, 2 * time.Second},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			p, holder := f.connect(f.NewProcess()), f.connect(f.NewProcess())
			f.contend(p, holder, "orders")
			held := groups.MustLock(t, groups.OpenQuorum(holder))
			for i := range 40 {
				ctx, cancel := context.WithCancel(f.Ctx)
				if i%2 == 0 {
					time.AfterFunc(probeInterval+100*ms, cancel)
				}
				f.Callers.Go(func() {
					defer cancel()
					err := groups.OpenQuorum(p).Do(ctx, f.Work(ms, "orders"), holdfast.WithWait(time.Duration(3+i)*time.Second))
					if i%2 == 1 {
						groups.WantErr(t, "Do", err, nil)
					}
				})
				time.Sleep(5 * ms)
			}
			start := time.Now()
			c.fault(f)
			for _, l := range holder.Everywhere("orders")[1:] {
				_, err := l.ForceUnlock(t.Context())
				groups.WantErr(t, "ForceUnlock", err, nil)
			}
			f.Callers.Wait()
			if got := time.Since(start); got > c.limit {
				t.Errorf("got all waiters served after %v, want at most %v", got, c.limit)
			}
			_ = held.Unlock(t.Context())
		})
	}
}

// The gate is stale for one lock, and part of a hold for the other.
func TestWaitersWithDifferentMembersJudgeTheirGateSeparately(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 5, ms)
		defer f.Stop()
		p, holder := f.connect(f.NewProcess()), f.connect(f.NewProcess())
		f.contend(p, holder, "orders")
		held := groups.MustLock(t, groups.OpenQuorum(holder[:3]))
		f.startWaiters(20, groups.OpenQuorum(p[:3]), ms)
		w := fixture.StartWaiter(t.Context(), groups.OpenQuorum(groups.Process{p[0], p[3], p[4]}))
		redistest.Await(t, 2*probeInterval+100*ms, "the waiter with a free majority acquires", w.Done)
		groups.WantErr(t, "Lock", w.Err, nil)
		groups.MustUnlock(t, w.Hold)
		groups.MustUnlock(t, held)
	})
}

// A client that lacks processor time sees any server as slow for moments. If all waiters then
// moved, each would cost requests at the next gate.
func TestWaitersThatShareAReadLeaveAGateOnlyIfItStaysSlow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		slowFor time.Duration
		queues  []int
	}{
		"briefly": {300 * ms, []int{1, 0, 0}},
		"lasting": {3 * probeInterval, []int{0, 1, 0}},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.Stop()
			p, holder := f.connect(f.NewProcess()), f.connect(f.NewProcess())
			f.contend(p, holder, "orders")
			held := groups.MustLock(t, groups.OpenQuorum(holder))
			senders, cancel := context.WithCancel(f.Ctx)
			for range 8 { // pairs of calls, of which the first sends the reads
				f.Callers.Go(func() { _ = groups.OpenQuorum(p).Do(senders, f.Work(ms, "orders")) })
				time.Sleep(20 * ms)
				f.KeepBusy(groups.OpenQuorum(p), ms)
				time.Sleep(42 * ms)
			}
			f.Servers[0].SetRoundTrip(10 * ms)
			time.Sleep(c.slowFor)
			f.Servers[0].SetRoundTrip(ms)
			time.Sleep(2 * probeInterval)
			cancel()
			time.Sleep(100 * ms)
			if got := f.queues("orders"); !slices.Equal(got, c.queues) {
				t.Errorf("got %v queues on the servers, want %v", got, c.queues)
			}
			groups.MustUnlock(t, held)
		})
	}
}
