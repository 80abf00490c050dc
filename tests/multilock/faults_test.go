package multilock_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A federation is the scene of a test with several servers: a lock of which each has a
// member, "orders", behind a proxy, and the same lock of clients that meet no faults.
type federation struct {
	*fixture.Env // helpers only: it has no server of its own
	servers      []*redistest.Server
	proxies      []*faultproxy.Proxy
	clients      []*holdfast.Client
	lock         holdfast.Lock
	other        holdfast.Lock
}

// groupOf makes a multi or a quorum lock.
type groupOf func(c *holdfast.Client, locks ...holdfast.Lock) holdfast.Lock

var groupKinds = map[string]groupOf{
	"multi": (*holdfast.Client).MultiLock,
	"red":   (*holdfast.Client).RedLock,
}

func newFederation(t *testing.T, group groupOf, opts ...holdfast.Option) *federation {
	t.Helper()
	f := &federation{Env: &fixture.Env{T: t}}
	var members, others []holdfast.Lock
	var direct *holdfast.Client
	for range 3 {
		s := redistest.Start(t)
		proxy := faultproxy.New(t, s.Addr(), 1)
		c := f.NewClient(f.Dial(proxy.Addr()), opts...)
		direct = f.NewClient(f.Dial(s.Addr()), opts...)
		f.servers, f.proxies, f.clients = append(f.servers, s), append(f.proxies, proxy), append(f.clients, c)
		members, others = append(members, c.RLock("orders")), append(others, direct.RLock("orders"))
		t.Cleanup(func() { proxy.BlackHole(false) })
	}
	f.lock, f.other = group(f.clients[0], members...), group(direct, others...)
	for _, l := range slices.Concat(members, others) { // the servers learn the scripts; a majority would be enough for a group
		f.MustUnlock(f.MustLock(l))
	}
	f.clean()
	return f
}

// clean fails the test unless nothing is left on any server that runs: no key, no
// subscription. That no goroutine is left, TestMain looks.
func (f *federation) clean() {
	f.Helper()
	for _, s := range f.servers {
		if !s.Running() {
			continue
		}
		redistest.Eventually(f, fixture.Timeout, "nothing is left", func() bool {
			channels, err := s.Do(f.Ctx(), "PUBSUB", "CHANNELS").StringSlice()
			return err == nil && len(channels) == 0 && s.Do(f.Ctx(), "DBSIZE").Val() == int64(0)
		})
	}
}

func (f *federation) keys() (n int) {
	f.Helper()
	for _, s := range f.servers {
		if s.Running() {
			n += int(s.Do(f.Ctx(), "EXISTS", "orders").Val().(int64))
		}
	}
	return n
}

func (f *federation) listeners() (n int) {
	for _, s := range f.servers {
		channels, _ := s.Do(f.Ctx(), "PUBSUB", "CHANNELS").StringSlice()
		n += len(channels)
	}
	return n
}

// waits starts a waiter of a lock that is held, and returns once it is subscribed.
func (f *federation) waits(ctx context.Context, l holdfast.Lock) *fixture.Waiter {
	f.Helper()
	before := f.listeners()
	w := fixture.StartWaiter(ctx, l)
	redistest.Eventually(f, fixture.Timeout, "the waiter is subscribed", func() bool { return f.listeners() > before })
	return w
}

func onEachGroup(t *testing.T, test func(t *testing.T, name string, group groupOf)) {
	t.Parallel()
	for name, group := range groupKinds {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			test(t, name, group)
		})
	}
}

// One server of three dies in the middle of an acquisition: the others have their members
// by then. A multi lock has not all, says so and gives back what it has; a quorum lock
// has two. When the server is back, both go on.
func TestHazardGroupServerIsKilledInTheMiddle(t *testing.T) {
	onEachGroup(t, func(t *testing.T, name string, group groupOf) {
		f := newFederation(t, group)
		gate := make(chan struct{})
		f.proxies[0].OnNew("EVALSHA", faultproxy.GateRequest(gate))
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		w := fixture.StartWaiter(ctx, f.lock)
		redistest.Eventually(t, fixture.Timeout, "it has the others", func() bool { return f.keys() == 2 })
		f.servers[0].Kill()
		close(gate)
		f.Await(3*time.Second, "Lock", w.Done)
		if name == "red" {
			if w.Err != nil {
				t.Fatalf("Lock with two of three: %v", w.Err)
			}
			f.MustUnlock(w.Hold)
		} else {
			f.WantRefusal("Lock", w.Err, "orders")
			f.WantError("Lock", w.Err, context.DeadlineExceeded)
		}
		redistest.Eventually(t, fixture.Timeout, "the others are free", func() bool { return f.keys() == 0 })
		if err := f.servers[0].Restart(); err != nil {
			t.Fatal(err)
		}
		f.MustUnlock(f.MustLock(f.lock))
		f.clean()
	})
}

// A server dies that a hold has a member on, and stays dead for the lease: the multi hold is
// lost and the others are free, the quorum's goes on.
func TestHazardGroupServerIsKilledWhileHeld(t *testing.T) {
	const lease = 2 * time.Second
	onEachGroup(t, func(t *testing.T, name string, group groupOf) {
		f := newFederation(t, group, holdfast.WithWatchdogTimeout(lease))
		h := f.MustLock(f.lock)
		f.servers[1].Kill()
		if name == "red" {
			select {
			case <-h.Done():
				t.Fatalf("the hold of two of three: %v", h.Err())
			case <-time.After(2 * lease):
			}
			f.MustUnlock(h)
		} else {
			f.Await(lease, "Done", h.Done())
			f.WantError("Err", h.Err(), holdfast.ErrLost)
			f.WantError("Unlock", h.Unlock(f.Ctx()), holdfast.ErrLost)
		}
		redistest.Eventually(t, fixture.Timeout, "the others are free", func() bool { return f.keys() == 0 })
		if err := f.servers[1].Restart(); err != nil {
			t.Fatal(err)
		}
		f.MustUnlock(f.MustLock(f.other))
		f.clean()
	})
}

func TestHazardGroupAcquireAndReleaseAreLost(t *testing.T) {
	t.Parallel()
	for name, group := range groupKinds {
		for _, loss := range fixture.LossModes {
			redistest.RunVirtual(t, name+"/"+loss.Name, func(t *testing.T) {
				f := newFederation(t, group)
				for i, proxy := range f.proxies {
					proxy.OnNew("EVALSHA", loss.Decision)
					h := f.MustLock(f.lock)
					f.proxies[(i+1)%3].OnNew("EVALSHA", loss.Decision)
					f.MustUnlock(h)
					f.clean()
				}
			})
		}
	}
}

// The same for three names on one server, which are one script.
func TestHazardGroupAllOrNothingIsLost(t *testing.T) {
	t.Parallel()
	for _, loss := range fixture.LossModes {
		redistest.RunVirtual(t, loss.Name, func(t *testing.T) {
			z := fixture.New(t)
			l := z.Client.MultiLock(z.Lock, z.Client.RLock("b"), z.Client.FairLock("f"))
			left := func() int64 {
				return z.Server.Do(z.Ctx(), "EXISTS", "orders", "b", "f", keys.Queue("f"), keys.Timeout("f")).Val().(int64)
			}
			z.MustUnlock(z.MustLock(l))
			z.InjectFault(loss.Decision)
			_, err := l.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("TryLock", err)
			redistest.Eventually(t, 2*time.Second, "nothing is left", func() bool { return left() == 0 })
			z.InjectFault(loss.Decision)
			h := z.MustLock(l)
			if got := z.Owners(); len(got) != 1 || got[h.Owner()] != "1" {
				t.Errorf("got %v, want one hold", got)
			}
			z.InjectFault(loss.Decision)
			z.MustUnlock(h)
			redistest.Eventually(t, 2*time.Second, "nothing is left", func() bool { return left() == 0 })
		})
	}
}

// A member's slot moves back and forth under workers whose locks have members in two slots.
func TestHazardGroupSlotMoves(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	ctx, cancel := context.WithCancel(context.Background())
	patient, end := context.WithTimeout(context.Background(), 4*fixture.Timeout)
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
				h, err := l.Lock(patient)
				if err != nil {
					z.Errorf("Lock: %v", err)
					return
				}
				inside.Enter()
				inside.Leave()
				if err := h.Unlock(patient); err != nil {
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
		redistest.Eventually(t, 2*fixture.Timeout, "the workers have gone on", func() bool { return inside.Turns.Load() > before+10 })
		redistest.Eventually(t, fixture.Timeout, "the masters agree", func() bool { return z.Epoch(from) == z.Epoch(to) })
	}
	cancel()
	workers.Wait()
	if n := inside.Overlaps.Load(); n > 0 {
		z.Errorf("%d overlaps", n)
	}
	for _, node := range z.Nodes.Nodes {
		node.AwaitCleanup(t, "*")
	}
}

// One server of three stands still: a quorum lock does without it. A multi lock that
// waits for it has nothing of the others when it gives up.
func TestHazardGroupServerIsStopped(t *testing.T) {
	onEachGroup(t, func(t *testing.T, name string, group groupOf) {
		f := newFederation(t, group)
		stopped := f.servers[1]
		if err := stopped.Pause(); err != nil {
			t.Fatal(err)
		}
		goOn := sync.OnceFunc(func() { _ = stopped.Resume() })
		defer goOn()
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
			redistest.Eventually(t, fixture.Timeout, "the others are free", func() bool { return s.Do(f.Ctx(), "EXISTS", "orders").Val() == int64(0) })
		}
		goOn()
		f.MustUnlock(f.MustLock(f.lock))
		f.clean()
	})
}

// A holder that is stopped for longer than its lease has lost it, and knows at once.
func TestHazardGroupHolderIsCutOffFromAll(t *testing.T) {
	onEachGroup(t, func(t *testing.T, name string, group groupOf) {
		f := newFederation(t, group, holdfast.WithWatchdogTimeout(2*time.Second))
		h := f.MustLock(f.lock)
		w := f.waits(f.Ctx(), f.other)
		for _, proxy := range f.proxies {
			proxy.BlackHole(true)
		}
		f.Await(2*time.Second, "Done", h.Done())
		f.WantError("Err", h.Err(), holdfast.ErrLost)
		f.Await(3*time.Second, "the next one", w.Done)
		if w.Err != nil {
			t.Fatal(w.Err)
		}
		for _, proxy := range f.proxies {
			proxy.BlackHole(false)
		}
		f.WantError("Unlock", h.Unlock(f.Ctx()), holdfast.ErrLost)
		f.WantError("the next one's hold", w.Hold.Err(), nil)
		f.MustUnlock(w.Hold)
		f.clean()
	})
}

func TestHazardGroupCloseWhileWaitingAndHolding(t *testing.T) {
	onEachGroup(t, func(t *testing.T, name string, group groupOf) {
		f := newFederation(t, group, holdfast.WithWatchdogTimeout(2*time.Second))
		held := f.MustLock(f.other)
		w := f.waits(f.Ctx(), f.lock)
		for _, c := range f.clients {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}
		f.Await(fixture.CancelLatency, "the waiter", w.Done)
		f.WantError("Lock", w.Err, holdfast.ErrClosed)
		if n := f.keys(); n != 3 {
			t.Errorf("got %d keys, want the holder's 3", n)
		}
		f.MustUnlock(held)
		f.clean()

		f = newFederation(t, group, holdfast.WithWatchdogTimeout(2*time.Second))
		h := f.MustLock(f.lock)
		for _, c := range f.clients {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}
		f.Await(fixture.CancelLatency, "Done", h.Done())
		f.WantError("Err", h.Err(), holdfast.ErrClosed)
		f.MustUnlock(h)
		f.clean()
	})
}

// Cancelled anywhere on its way, an acquisition leaves nothing.
func TestHazardGroupCancelledAnywhere(t *testing.T) {
	onEachGroup(t, func(t *testing.T, name string, group groupOf) {
		f := newFederation(t, group)
		for i := range 40 {
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(i*50)*time.Microsecond)
			h, err := f.lock.Lock(ctx)
			cancel()
			switch {
			case err == nil:
				f.MustUnlock(h)
			case !errors.Is(err, context.DeadlineExceeded):
				t.Errorf("Lock: %v", err)
			}
		}
		f.clean()
		f.MustUnlock(f.MustLock(f.other))
		f.clean()
	})
}

// A lock on several servers is forced on one after the other. What reaches the last one late finds the next owner there, who
// needs that member.
func TestHazardGroupForceUnlockComesLate(t *testing.T) {
	onEachGroup(t, func(t *testing.T, name string, group groupOf) {
		f := newFederation(t, group)
		first := f.MustLock(f.other)
		gate := make(chan struct{})
		f.proxies[2].Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.force") || c.Runs("rlock.release") {
				return faultproxy.GateRequest(gate)
			}
			return faultproxy.Pass
		})
		forced := make(chan error)
		go func() { // ends with f.ctx
			freed, err := f.lock.ForceUnlock(f.Ctx())
			if err == nil && !freed {
				err = errors.New("nobody had it")
			}
			forced <- err
		}()
		redistest.Eventually(t, fixture.Timeout, "all but the last are free", func() bool { return f.keys() == 1 })
		f.WantError("the first owner's Unlock", first.Unlock(f.Ctx()), holdfast.ErrLost)
		redistest.Eventually(t, fixture.Timeout, "all are free", func() bool { return f.keys() == 0 })

		if name == "red" {
			f.do(0, "HSET", "orders", "somebody", "1") // the next owner needs both others
		}
		next := f.MustLock(f.other)
		ran := f.scripts(2)
		close(gate)
		f.WantError("ForceUnlock", <-forced, nil)
		redistest.Eventually(t, fixture.Timeout, "the last server is told", func() bool { return f.scripts(2) > ran })
		if n := f.keys(); n != 3 {
			t.Errorf("the late command took a member from the next owner: %d servers are locked, want 3", n)
		}
		if name == "red" {
			f.do(0, "DEL", "orders")
		}
		f.MustUnlock(next)
		f.clean()
	})
}

// Who may not ask who has the members frees them all the same.
func TestHazardGroupForceUnlockWithoutHkeys(t *testing.T) {
	onEachGroup(t, func(t *testing.T, _ string, group groupOf) {
		f := newFederation(t, group)
		h := f.MustLock(f.other)
		for i := range f.servers {
			f.do(i, "ACL", "SETUSER", "default", "-hkeys")
		}
		if freed, err := f.lock.ForceUnlock(f.Ctx()); err != nil || !freed || f.keys() != 0 {
			t.Errorf("ForceUnlock: got %v %v, %d servers are locked; want true, and none", freed, err, f.keys())
		}
		f.WantError("the owner's Unlock", h.Unlock(f.Ctx()), holdfast.ErrLost)
		f.clean()
	})
}

// do has a server do something, or fails the test.
func (f *federation) do(server int, args ...any) {
	f.Helper()
	if err := f.servers[server].Do(f.Ctx(), args...).Err(); err != nil {
		f.Fatalf("%v: %v", args, err)
	}
}

// scripts is how many scripts a server has run.
func (f *federation) scripts(server int) int {
	f.Helper()
	stats, err := f.servers[server].Do(f.Ctx(), "INFO", "commandstats").Text()
	if err != nil {
		f.Fatal(err)
	}
	_, after, _ := strings.Cut(stats, "cmdstat_evalsha:calls=")
	calls, _, _ := strings.Cut(after, ",")
	n, err := strconv.Atoi(calls)
	if err != nil {
		f.Fatalf("calls of EVALSHA: %v", err)
	}
	return n
}
