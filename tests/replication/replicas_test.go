package replication

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A replica must not answer for its master: neither "free" nor "taken" is its to say.
func TestHazardReplica(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		replica := redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(z.Server.Port))
		c := z.NewClient(z.Dial(replica.Addr()))
		held := z.MustLock(z.Client.RLock("busy orders"))
		redistest.AwaitServer(z, "the replica follows", func() bool {
			return replica.Do(z.Ctx(), "EXISTS", "busy orders").Val() == int64(1)
		})
		for _, name := range []string{"free orders", "busy orders"} {
			l := c.RLock(name)
			for _, limit := range []time.Duration{0, 300 * time.Millisecond} {
				start := time.Now()
				_, err := l.TryLock(z.Ctx(), limit, 0)
				z.WantRefusal(fmt.Sprintf("TryLock(%v) of %s", limit, name), err, "READONLY")
				z.WantWithin(limit, "TryLock", start)
			}
			ctx, cancel := context.WithTimeout(z.Ctx(), 200*time.Millisecond)
			_, err := l.Lock(ctx)
			cancel()
			z.WantRefusal("Lock of "+name, err, "READONLY")
			z.WantError("Lock of "+name, err, context.DeadlineExceeded)
			_, err = l.ForceUnlock(z.Ctx())
			z.WantRefusal("ForceUnlock of "+name, err, "READONLY")
		}
		z.WantError("the hold at the master", held.Err(), nil)
		z.MustUnlock(held)
	})
}

// A question ends with what a server said, also if it falls silent in the end.
func TestHazardReplicaThatFallsSilent(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("REPLICAOF", "127.0.0.1", "1")
		mustRefuse(z, z.Lock)
		open := make(chan struct{})
		defer close(open)
		var asked atomic.Int32
		z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Name == "EVALSHA" && asked.Add(1) > 1 {
				return faultproxy.GateRequest(open)
			}
			return faultproxy.Pass
		})
		_, err := z.Lock.ForceUnlock(z.Ctx())
		z.WantRefusal("ForceUnlock", err, "READONLY")
		if n := asked.Load(); n < 2 {
			t.Errorf("asked %d times: this shows nothing", n)
		}
	})
}

// mustRefuse has the server know the script by now, and refuse it.
func mustRefuse(z *fixture.Env, l holdfast.Lock) {
	z.Helper()
	_, err := l.TryLock(z.Ctx(), 0, 0)
	z.WantRefusal("TryLock", err, "READONLY")
}

// A master that becomes a replica while it is waited for and held at.
func TestHazardMasterIsDemoted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 2 * time.Second
		z := fixture.New(t, holdfast.WithWatchdogTimeout(lease))
		master := redistest.Start(t)
		h := z.MustLock(z.Lock)
		w := z.StartSubscribedWaiter(z.Other)
		z.Exec("REPLICAOF", "127.0.0.1", strconv.Itoa(master.Port))
		z.Await(lease, "the hold is lost", h.Done())
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
		select {
		case <-w.Done:
			z.Errorf("a replica let a waiter in: %v", w.Err)
		default:
		}
		z.Exec("REPLICAOF", "NO", "ONE")
		z.AwaitAndUnlock(6*time.Second, w)
	})
}

// A service is an address that leads to another server after a failover.
type service struct {
	*fixture.Env
	master  atomic.Pointer[string]
	link    *faultproxy.Proxy // between the master and its replica
	replica *redistest.Server
}

// newService sets the scene: a master and a replica that follows it. z.server is the master.
func newService(t *testing.T) *service {
	t.Helper()
	master := redistest.Start(t)
	z := &service{Env: &fixture.Env{T: t, Server: master}, link: faultproxy.New(t, master.Addr(), 1)}
	_, port, err := net.SplitHostPort(z.link.Addr())
	if err != nil {
		t.Fatal(err)
	}
	z.replica = redistest.Start(t, "--replicaof", "127.0.0.1", port)
	z.leadTo(master)
	z.Exec("SET", "seed", "1")
	redistest.Eventually(t, fixture.Timeout, "the replica follows", func() bool {
		return z.replica.Do(z.Ctx(), "EXISTS", "seed").Val() == int64(1)
	})
	return z
}

func (z *service) leadTo(server *redistest.Server) {
	addr := server.Addr()
	z.master.Store(&addr)
}

// client makes a client that dials wherever the address leads to.
func (z *service) client(opts ...holdfast.Option) *holdfast.Client {
	z.Helper()
	return z.NewClient(z.Dial(*z.master.Load(), func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return simnet.Dial(ctx, network, *z.master.Load())
		}
	}), opts...)
}

// promote makes the replica a master.
func (z *service) promote() {
	z.Helper()
	if err := z.replica.Do(z.Ctx(), "REPLICAOF", "NO", "ONE").Err(); err != nil {
		z.Fatal(err)
	}
}

// The master dies before the replica has the lock. Nothing can keep a new owner out, but
// the old hold is lost soon: at the next renewal where the new master can be reached,
// otherwise, or with a lease of its own, at the end of its window.
func TestHazardReplicaLacksTheLock(t *testing.T) {
	t.Parallel()
	const lease = 1500 * time.Millisecond
	for _, row := range []struct {
		name  string
		opts  []holdfast.AcquireOption
		bound time.Duration // from the moment when the new master can be reached
		stays bool          // the old holder goes on dialing the old master
	}{
		{name: "watchdog", bound: lease / 3},
		{name: "a lease of its own", opts: []holdfast.AcquireOption{holdfast.WithLease(lease)}, bound: lease},
		{name: "no way to the new master", bound: lease, stays: true},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			// An empty server stands in for a replica that has not received the lock.
			z := &service{Env: &fixture.Env{T: t, Server: redistest.Start(t)}, replica: redistest.Start(t)}
			z.leadTo(z.Server)
			other := z.client(holdfast.WithWatchdogTimeout(lease)).RLock("orders")
			mine := z.client(holdfast.WithWatchdogTimeout(lease))
			if row.stays {
				mine = z.DirectClient(holdfast.WithWatchdogTimeout(lease))
			}
			h := z.MustLock(mine.RLock("orders"), row.opts...)
			old := z.Server
			z.Server = z.replica
			old.Kill()
			z.leadTo(z.replica)
			promoted := time.Now()
			theirs, err := other.TryLock(z.Ctx(), lease/3, 10*time.Second)
			if err != nil {
				z.Fatalf("TryLock at the new master: %v", err)
			}
			t.Logf("a new owner came in after %v; the old hold: %v", time.Since(promoted).Round(time.Millisecond), h.Err())
			z.Await(row.bound, "the old hold is lost", h.Done())
			z.WantWithin(row.bound, "to lose the old hold", promoted)
			z.WantError("the old hold", h.Err(), holdfast.ErrLost)
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
			z.WantCount(theirs, "1")
			z.WantError("the new hold", theirs.Err(), nil)
			z.MustUnlock(theirs)
		})
	}
}

// A master is cut off from its replica, which becomes a master too, and goes on serving
// those on its side. Told to want a replica, it refuses their renewals soon after: the
// hold there is lost, and nobody gets a new one. Not told so, it goes on for ever.
func TestHazardOldMasterServesAMinority(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const (
		lease  = redistest.ShortLease
		maxLag = time.Second
		bound  = maxLag + 2*time.Second + lease // as docs/guarantees.md says
	)
	for _, row := range []struct {
		name  string
		wants int
	}{{"min-replicas-to-write 1", 1}, {"min-replicas-to-write 0", 0}} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			z := newService(t)
			z.Exec("CONFIG", "SET", "min-replicas-max-lag", int(maxLag.Seconds()))
			z.Exec("CONFIG", "SET", "min-replicas-to-write", row.wants)
			minority := z.DirectClient(holdfast.WithWatchdogTimeout(lease))
			h := z.MustLock(minority.RLock("orders"))
			z.cutOff()
			cut := time.Now()
			z.promote()
			z.leadTo(z.replica)
			theirs := z.MustLock(z.client().RLock("orders")) // when the lease is over there
			t.Logf("a new owner came in %v after the cut; the old hold: %v", time.Since(cut).Round(time.Millisecond), h.Err())
			if row.wants == 0 {
				select {
				case <-h.Done():
					z.Errorf("the old hold ended: %v; then the page can promise more", h.Err())
				case <-time.After(time.Until(cut.Add(bound + fixture.Slack))): // as long as it may take in the other case
				}
				z.MustUnlock(h)
				return
			}
			z.Await(bound, "the old hold is lost", h.Done())
			t.Logf("the old hold was lost %v after the cut", time.Since(cut).Round(time.Millisecond))
			z.WantError("the old hold", h.Err(), holdfast.ErrLost)
			_, err := minority.RLock("more orders").TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("TryLock of a free one at the old master", err, "NOREPLICAS")
			_, err = minority.RLock("orders").TryLock(z.Ctx(), lease, 0)
			z.WantRefusal("TryLock at the old master", err, "NOREPLICAS")
			z.WantError("the new hold", theirs.Err(), nil)
			z.MustUnlock(theirs)
		})
	}
}

// cutOff keeps what the replica says from its master, also that it leaves. The other way
// is no matter once the replica is a master.
func (z *service) cutOff() {
	z.Helper()
	never := make(chan struct{})
	z.link.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name == "REPLCONF" {
			return faultproxy.GateRequest(never)
		}
		return faultproxy.Pass
	})
	redistest.Eventually(z, fixture.Timeout, "the replica is not heard", func() bool { return len(z.link.Log()) > 0 })
}

// What the replica has of permits and of a latch goes on after a failover: the permits are renewed, and count, and who waits for the latch hears of it.
func TestHazardSentinelFailoverOfPermitsAndALatch(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const lease = 3 * time.Second
	sentinel := redistest.StartSentinel(t, 1)
	z := &fixture.Env{T: t, Server: sentinel.Nodes[1]}
	client := func() *holdfast.Client {
		return z.NewClient(sentinel.Client(t), holdfast.WithWatchdogTimeout(lease))
	}
	seats := client().Semaphore("seats", holdfast.WithInitialPermits(2))
	h, err := seats.Acquire(z.Ctx(), 1)
	z.WantError("Acquire", err, nil)
	latch, ctx := client().CountDownLatch("run"), t.Context()
	_, err = latch.TrySetCount(ctx, 1)
	z.WantError("TrySetCount", err, nil)
	waits, opened := client().CountDownLatch("run"), make(chan error, 1)
	go func() { opened <- waits.Wait(ctx) }() // ends with ctx at the latest
	redistest.Eventually(z, fixture.Timeout, "the replica has both", func() bool { return z.Exists("seats") && z.Exists("run") })
	old := sentinel.Master()
	old.Kill()
	sentinel.WaitNewMaster(t, old)
	select {
	case <-h.Done(): // the new master came too late for a renewal
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
	case <-time.After(lease + lease/3):
		free, held, err := seats.Permits(ctx)
		z.WantError("Permits", err, nil)
		if free != 1 || held != 1 {
			z.Errorf("Permits: got %d free, %d held, want 1 of each", free, held)
		}
		z.WantError("Unlock", h.Unlock(ctx), nil)
	}
	redistest.Eventually(z, fixture.Timeout, "all permits are free", func() bool {
		free, _, err := seats.Permits(ctx)
		return err == nil && free == 2
	})
	z.WantError("CountDown", latch.CountDown(ctx), nil)
	select {
	case err := <-opened:
		z.WantError("Wait", err, nil)
	case <-time.After(fixture.Timeout):
		z.Error("who waits for the latch did not go on")
	}
}

// Failover by sentinels: with a replica that has the lock the hold survives, with one
// that lacks it the hold is lost; and whoever waits gets the lock in the end.
func TestHazardSentinelFailover(t *testing.T) {
	t.Parallel()
	const lease = 3 * time.Second
	for _, row := range []struct {
		name  string
		lacks bool
	}{{"the replica has the lock", false}, {"the replica lacks the lock", true}} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			sentinel := redistest.StartSentinel(t, 1)
			z := &fixture.Env{T: t, Server: sentinel.Nodes[1]}
			client := func() *holdfast.Client {
				return z.NewClient(sentinel.Client(t), holdfast.WithWatchdogTimeout(lease))
			}
			lock, other := client().RLock("orders"), client().RLock("orders")
			h := z.MustLock(lock)
			redistest.Eventually(z, fixture.Timeout, "the replica has the lock", func() bool { return z.Exists("orders") })
			if row.lacks { // as if it had never come
				z.Exec("CONFIG", "SET", "replica-read-only", "no")
				z.Exec("DEL", "orders")
			}
			w := fixture.StartWaiter(t.Context(), other, holdfast.WithLease(time.Minute))
			old := sentinel.Master()
			old.Kill()
			sentinel.WaitNewMaster(t, old)
			// By then it was renewed at the new master, or is lost.
			select {
			case <-h.Done():
				z.WantError("the hold", h.Err(), holdfast.ErrLost)
			case <-time.After(lease + lease/3):
				z.WantError("the hold", h.Err(), nil)
			}
			switch survived := h.Err() == nil; {
			case row.lacks && survived:
				z.Error("the hold survived without its key")
			case survived:
				z.WantCount(h, "1")
				z.MustUnlock(h)
			}
			z.AwaitAndUnlock(lease+6*time.Second, w)
			z.AwaitFree(fixture.Slack)
		})
	}
}
