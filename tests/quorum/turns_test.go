package quorum_test

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// The callers wait at the first server. The wait is unlimited, or shorter than a round's
// timeout.
func TestAContendedQuorumLockOutlivesTheServerThatOrdersIt(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*loadFixture){
		"killed": func(f *loadFixture) { f.Servers[0].Kill() },
		"paused": func(f *loadFixture) {
			groups.WantErr(f.T, "Pause", f.Servers[0].Pause(), nil)
			f.Cleanup(func() { _ = f.Servers[0].Resume() })
		},
		"locked by a dead process": func(f *loadFixture) {
			h := groups.MustLock(f.T, f.NewProcess()[0].RLock("orders"), holdfast.WithLease(time.Hour))
			f.Cleanup(func() { _ = h.Unlock(context.Background()) })
		},
	} {
		for wait, opts := range map[string][]holdfast.AcquireOption{"unlimited": nil, "200ms": {holdfast.WithWait(200 * ms)}} {
			redistest.RunVirtual(t, name+" "+wait, func(t *testing.T) {
				if (name == "paused") == (opts == nil) { // -short runs each fault with one wait
					redistest.Long(t)
				}
				f := newLoadFixture(t, 3, ms)
				defer f.Stop()
				loops := f.StartContenders(4, groups.OpenQuorum, opts...)
				fault(f)
				f.Servers = f.Servers[1:]
				time.Sleep(2 * time.Second)
				got := f.Measure(time.Second, loops)
				if got.PerSecond < 60 || got.LeastShare < 0.5 {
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
		f.Servers[2].SetRoundTrip(5 * ms)
		var held []holdfast.Hold
		for _, l := range f.NewProcess().Everywhere("orders") {
			held = append(held, groups.MustLock(t, l))
		}
		time.AfterFunc(100*ms, func() { _ = held[0].Unlock(t.Context()) })
		_, err := groups.OpenQuorum(f.NewProcess()).TryLock(t.Context(), 2*time.Second, 0)
		groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
		groups.MustUnlock(t, held[1])
		groups.MustUnlock(t, held[2])
		groups.AwaitEmpty(t, f.Servers...)
	})
}

// The server fails while the waiter sleeps behind a long hold.
func TestAQuorumWaiterIsWokenAlthoughItsGateHangs(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f := newLoadFixture(t, 3, ms)
		f.Servers[2].SetRoundTrip(5 * ms) // so that the first server is among those that reply
		held := groups.MustLock(t, groups.OpenQuorum(f.NewProcess()))
		time.Sleep(50 * ms) // for the third member
		l := groups.OpenQuorum(f.NewProcess())
		if _, err := l.IsLocked(t.Context()); err != nil { // connects to all servers
			t.Fatal(err)
		}
		w := fixture.StartWaiter(t.Context(), l)
		time.Sleep(2 * time.Second)
		groups.WantErr(t, "Pause", f.Servers[0].Pause(), nil)
		groups.MustUnlock(t, held)
		redistest.Await(t, 1100*ms, "the waiter acquires", w.Done)
		groups.WantErr(t, "Lock", w.Err, nil)
		groups.WantErr(t, "Resume", f.Servers[0].Resume(), nil)
		groups.MustUnlock(t, w.Hold)
	})
}
