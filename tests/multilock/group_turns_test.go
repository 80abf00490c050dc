package multilock_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// startContenders starts n processes that compete for one lock, with 10 ms of work.
func (f *loadFixture) startContenders(n int, open func(process) holdfast.Lock, opts ...holdfast.AcquireOption) (loops []*loop) {
	for range n {
		l := open(f.newProcess())
		loops = append(loops, f.repeat(0, func(ctx context.Context) error {
			err := l.Do(ctx, f.work(10*ms, "orders"), opts...)
			for len(opts) > 0 && err != nil && ctx.Err() == nil { // its wait has ended
				err = l.Do(ctx, f.work(10*ms, "orders"), opts...)
			}
			return err
		}))
	}
	time.Sleep(time.Duration(n) * 15 * ms)
	return loops
}

func openQuorum(p process) holdfast.Lock { return p.quorum("orders") }

// A plain lock serves one caller per 10 ms of work and two round trips, with three requests.
func TestContendersForOneGroupTakeTurns(t *testing.T) {
	t.Parallel()
	const plainPerSecond = 1000 / 12.0
	onOneServer := func(p process) holdfast.Lock { return p[0].MultiLock(p[0].RLock("a"), p[0].RLock("b")) }
	onEachServer := func(p process) holdfast.Lock { return p[0].MultiLock(p.everywhere("orders")...) }
	for _, c := range []struct {
		name     string
		clients  int
		open     func(process) holdfast.Lock
		requests float64
	}{
		{"quorum", 16, openQuorum, 11},
		{"quorum", 64, openQuorum, 11},
		{"multi on each server", 16, onEachServer, 13},
		{"multi on each server", 64, onEachServer, 13},
		{"multi on one server", 16, onOneServer, 6},
		{"multi of a quorum lock", 16, func(p process) holdfast.Lock { return p[0].MultiLock(openQuorum(p)) }, 11},
	} {
		redistest.RunVirtual(t, fmt.Sprint(c.name, " ", c.clients), func(t *testing.T) {
			if c.clients > 16 {
				redistest.Long(t)
			}
			f := newLoadFixture(t, 3, ms)
			defer f.stop()
			got := f.measure(time.Duration(c.clients+16)*32*ms, f.startContenders(c.clients, c.open))
			if got.perSecond < 0.85*plainPerSecond || got.leastShare < 0.5 || got.requests > c.requests {
				t.Errorf("got %+v, want %.0f a second, half an even share and at most %v requests", got, 0.85*plainPerSecond, c.requests)
			}
		})
	}
}

// The callers wait at the first server. The wait is unlimited, or shorter than a round's
// timeout.
func TestAContendedQuorumLockOutlivesTheServerThatOrdersIt(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*loadFixture){
		"killed": func(f *loadFixture) { f.servers[0].Kill() },
		"paused": func(f *loadFixture) {
			wantErr(f.T, "Pause", f.servers[0].Pause(), nil)
			f.Cleanup(func() { _ = f.servers[0].Resume() })
		},
		"locked by a dead process": func(f *loadFixture) {
			h := mustLock(f.T, f.newProcess()[0].RLock("orders"), holdfast.WithLease(time.Hour))
			f.Cleanup(func() { _ = h.Unlock(context.Background()) })
		},
	} {
		for wait, opts := range map[string][]holdfast.AcquireOption{"unlimited": nil, "200ms": {holdfast.WithWait(200 * ms)}} {
			redistest.RunVirtual(t, name+" "+wait, func(t *testing.T) {
				f := newLoadFixture(t, 3, ms)
				defer f.stop()
				loops := f.startContenders(4, openQuorum, opts...)
				fault(f)
				f.servers = f.servers[1:]
				time.Sleep(2 * time.Second)
				got := f.measure(time.Second, loops)
				if got.perSecond < 60 || got.leastShare < 0.5 {
					t.Errorf("got %+v, want 60 a second and half an even share", got)
				}
			})
		}
	}
}

// The gate becomes free while another owner still has the other two members.
func TestATurnAtTheGateIsOnlyOneVote(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		// Two busy replies end a round. The first member becomes the gate only if its
		// reply is one of them.
		f.servers[2].SetRoundTrip(5 * ms)
		var held []holdfast.Hold
		for _, l := range f.newProcess().everywhere("orders") {
			held = append(held, mustLock(t, l))
		}
		time.AfterFunc(100*ms, func() { _ = held[0].Unlock(t.Context()) })
		_, err := openQuorum(f.newProcess()).TryLock(t.Context(), 2*time.Second, 0)
		wantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
		mustUnlock(t, held[1])
		mustUnlock(t, held[2])
		awaitEmpty(t, f.servers...)
	})
}

// The server fails while the waiter sleeps behind a long hold.
func TestAQuorumWaiterIsWokenAlthoughItsGateHangs(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		f.servers[2].SetRoundTrip(5 * ms) // so that the first server is among those that reply
		held := mustLock(t, openQuorum(f.newProcess()))
		time.Sleep(50 * ms) // for the third member
		l := openQuorum(f.newProcess())
		if _, err := l.IsLocked(t.Context()); err != nil { // connects to all servers
			t.Fatal(err)
		}
		w := fixture.StartWaiter(t.Context(), l)
		time.Sleep(2 * time.Second)
		wantErr(t, "Pause", f.servers[0].Pause(), nil)
		mustUnlock(t, held)
		redistest.Await(t, 1100*ms, "the waiter acquires", w.Done)
		wantErr(t, "Lock", w.Err, nil)
		wantErr(t, "Resume", f.servers[0].Resume(), nil)
		mustUnlock(t, w.Hold)
	})
}

// A waiting call checks each server about every 5 s, and a multi lock only one of them.
func TestAGroupWaitsCheaplyBehindALongHold(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		open      func(process) holdfast.Lock
		perMinute int64
	}{
		"quorum": {openQuorum, 60},
		"multi":  {func(p process) holdfast.Lock { return p[0].MultiLock(p.everywhere("orders")...) }, 20},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			f := newLoadFixture(t, 3, ms)
			defer f.stop()
			for _, s := range f.servers[1:] {
				s.Do(t.Context(), "HSET", "orders", "other:1", "1")
				s.Do(t.Context(), "EXPIRE", "orders", 3600)
			}
			f.keepBusy(c.open(f.newProcess()), ms)
			time.Sleep(10 * time.Second)
			before := f.requestCount()
			time.Sleep(time.Minute)
			if got := f.requestCount() - before; got > c.perMinute {
				t.Errorf("got %d requests in a minute, want at most %d", got, c.perMinute)
			}
		})
	}
}
