package multilock_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// One of three servers is killed after the other two have granted their members. The
// multi lock times out and releases them, and the quorum lock is acquired. Both work
// again once the server has restarted.
func TestOnlyAQuorumLockIsAcquiredIfAServerDiesDuringTheAttempt(t *testing.T) {
	forEachGroupKind(t, func(t *testing.T, name string, newGroup newGroupFunc) {
		f := newGroupFixture(t, newGroup)
		gate := make(chan struct{})
		f.proxies[0].OnNew("EVALSHA", faultproxy.GateRequest(gate))
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		w := fixture.StartWaiter(ctx, f.lock)
		redistest.Eventually(t, fixture.Timeout, "the other two members are acquired", func() bool { return f.lockedServers() == 2 })
		f.servers[0].Kill()
		close(gate)
		f.Await(3*time.Second, "Lock returns", w.Done)
		if name == "red" {
			if w.Err != nil {
				t.Fatalf("Lock with two of three servers: got %v, want nil", w.Err)
			}
			f.MustUnlock(w.Hold)
		} else {
			f.WantRefusal("Lock", w.Err, "orders")
			f.WantError("Lock", w.Err, context.DeadlineExceeded)
		}
		redistest.Eventually(t, fixture.Timeout, "the other members are free", func() bool { return f.lockedServers() == 0 })
		if err := f.servers[0].Restart(); err != nil {
			t.Fatal(err)
		}
		f.MustUnlock(f.MustLock(f.lock))
		f.awaitCleanup()
	})
}

// One of three servers is killed during a hold. The multi hold is lost within a lease and
// releases its other members. The quorum hold is still valid after two leases. Another
// client can acquire either lock once the server has restarted.
func TestOnlyAQuorumHoldSurvivesTheDeathOfAServer(t *testing.T) {
	const lease = 2 * time.Second
	forEachGroupKind(t, func(t *testing.T, name string, newGroup newGroupFunc) {
		f := newGroupFixture(t, newGroup, holdfast.WithWatchdogTimeout(lease))
		h := f.MustLock(f.lock)
		f.servers[1].Kill()
		if name == "red" {
			select {
			case <-h.Done():
				t.Fatalf("the hold with two of three servers: got %v, want it to stay valid", h.Err())
			case <-time.After(2 * lease):
			}
			f.MustUnlock(h)
		} else {
			f.Await(lease, "the hold ends", h.Done())
			f.WantError("Err", h.Err(), holdfast.ErrLost)
			f.WantError("Unlock", h.Unlock(f.Ctx()), holdfast.ErrLost)
		}
		redistest.Eventually(t, fixture.Timeout, "the other members are free", func() bool { return f.lockedServers() == 0 })
		if err := f.servers[1].Restart(); err != nil {
			t.Fatal(err)
		}
		f.MustUnlock(f.MustLock(f.other))
		f.awaitCleanup()
	})
}

// One of three servers is suspended. The quorum lock is acquired and released without it.
// The multi lock times out, and leaves no member locked on the other servers. Both work
// again once the server resumes.
func TestOnlyAQuorumLockIsAcquiredWhileAServerIsSuspended(t *testing.T) {
	forEachGroupKind(t, func(t *testing.T, name string, newGroup newGroupFunc) {
		f := newGroupFixture(t, newGroup)
		stopped := f.servers[1]
		if err := stopped.Pause(); err != nil {
			t.Fatal(err)
		}
		resume := sync.OnceFunc(func() { _ = stopped.Resume() })
		defer resume()
		if name == "red" {
			h := f.MustLock(f.lock)
			start := time.Now()
			f.MustUnlock(h)
			f.WantWithin(time.Second, "Unlock", start)
		} else {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_, err := f.lock.Lock(ctx)
			f.WantError("Lock", err, context.DeadlineExceeded)
		}
		for _, s := range []*redistest.Server{f.servers[0], f.servers[2]} {
			redistest.Eventually(t, fixture.Timeout, "the other members are free", func() bool { return s.Do(f.Ctx(), "EXISTS", "orders").Val() == int64(0) })
		}
		resume()
		f.MustUnlock(f.MustLock(f.lock))
		f.awaitCleanup()
	})
}

// The hold is lost within its lease, and a waiter acquires the lock. The former holder's
// Unlock returns ErrLost, and does not affect the new hold.
func TestAGroupHoldIsLostWhenAllServersAreUnreachable(t *testing.T) {
	forEachGroupKind(t, func(t *testing.T, name string, newGroup newGroupFunc) {
		f := newGroupFixture(t, newGroup, holdfast.WithWatchdogTimeout(2*time.Second))
		h := f.MustLock(f.lock)
		w := f.startSubscribedWaiter(f.Ctx(), f.other)
		for _, proxy := range f.proxies {
			proxy.BlackHole(true)
		}
		f.Await(2*time.Second, "the hold ends", h.Done())
		f.WantError("Err", h.Err(), holdfast.ErrLost)
		f.Await(3*time.Second, "the waiter has the lock", w.Done)
		if w.Err != nil {
			t.Fatal(w.Err)
		}
		for _, proxy := range f.proxies {
			proxy.BlackHole(false)
		}
		f.WantError("Unlock", h.Unlock(f.Ctx()), holdfast.ErrLost)
		f.WantError("the waiter's hold", w.Hold.Err(), nil)
		f.MustUnlock(w.Hold)
		f.awaitCleanup()
	})
}

// Four workers compete for a multi lock with members in two slots, while one slot moves
// back and forth between cluster nodes. No call fails, no two holds overlap, and no key
// is left.
func TestAMultiLockStaysExclusiveWhileAMembersSlotMigrates(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	ctx, cancel := context.WithCancel(context.Background())
	callCtx, end := context.WithTimeout(context.Background(), 4*fixture.Timeout)
	defer end()
	var inside fixture.OverlapCounter
	var workers sync.WaitGroup
	for i := range 4 {
		c := z.Connect()
		members := []holdfast.Lock{c.RLock("orders"), c.RLock("{orders}:2"), c.RLock("elsewhere")}
		if i%2 == 1 {
			slices.Reverse(members)
		}
		l := c.MultiLock(members...)
		workers.Go(func() {
			for ctx.Err() == nil {
				h, err := l.Lock(callCtx)
				if err != nil {
					z.Errorf("Lock: %v", err)
					return
				}
				inside.Enter()
				time.Sleep(time.Millisecond) // long enough for an overlap to be seen
				inside.Leave()
				if err := h.Unlock(callCtx); err != nil {
					z.Errorf("Unlock: %v", err)
				}
			}
		})
	}
	from := z.Nodes.MasterOf("orders")
	to := z.Nodes.Nodes[1-slices.Index(z.Nodes.Nodes, from)]
	for range 3 {
		before := inside.Turns.Load()
		z.Nodes.MoveSlot(t, keys.Slot("orders"), from, to)
		from, to = to, from
		redistest.Eventually(t, 2*fixture.Timeout, "the workers make progress", func() bool { return inside.Turns.Load() > before+10 })
		redistest.Eventually(t, fixture.Timeout, "the masters have the same epoch", func() bool { return z.Epoch(from) == z.Epoch(to) })
	}
	cancel()
	workers.Wait()
	if n := inside.Overlaps.Load(); n > 0 {
		z.Errorf("overlapping holds: got %d, want none", n)
	}
	for _, node := range z.Nodes.Nodes {
		node.AwaitCleanup(t, "*")
	}
}
