package replication

import (
	"context"
	"net"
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

// A movingEndpoint is an address that points to another server after a failover.
type movingEndpoint struct {
	*fixture.Env
	master  atomic.Pointer[string]
	link    *faultproxy.Proxy // between the master and its replica
	replica *redistest.Server
}

// newMovingEndpoint starts a master and its replica. The endpoint points to the master,
// which is z.Server.
func newMovingEndpoint(t *testing.T) *movingEndpoint {
	t.Helper()
	master := redistest.Start(t)
	z := &movingEndpoint{Env: &fixture.Env{T: t, Server: master}, link: faultproxy.New(t, master.Addr(), 1)}
	_, port, err := net.SplitHostPort(z.link.Addr())
	if err != nil {
		t.Fatal(err)
	}
	z.replica = redistest.Start(t, "--replicaof", "127.0.0.1", port)
	z.pointTo(master)
	z.Exec("SET", "seed", "1")
	redistest.Eventually(t, fixture.Timeout, "the replica follows", func() bool {
		return z.replica.Do(z.Ctx(), "EXISTS", "seed").Val() == int64(1)
	})
	return z
}

// pointTo directs new connections to server.
func (z *movingEndpoint) pointTo(server *redistest.Server) {
	addr := server.Addr()
	z.master.Store(&addr)
}

// client returns a client that connects to the endpoint.
func (z *movingEndpoint) client(opts ...holdfast.Option) *holdfast.Client {
	z.Helper()
	return z.NewClient(z.Dial(*z.master.Load(), func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return simnet.Dial(ctx, network, *z.master.Load())
		}
	}), opts...)
}

// promote makes the replica a master.
func (z *movingEndpoint) promote() {
	z.Helper()
	z.ExecOn(z.replica, "REPLICAOF", "NO", "ONE")
}

// partition blocks the replica's acknowledgements, so that the master does not notice it
// disconnecting either. The other direction is irrelevant once the replica is promoted.
func (z *movingEndpoint) partition() {
	z.Helper()
	never := make(chan struct{})
	z.link.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name == "REPLCONF" {
			return faultproxy.GateRequest(never)
		}
		return faultproxy.Pass
	})
	redistest.Eventually(z, fixture.Timeout, "an acknowledgement is blocked", func() bool { return len(z.link.Log()) > 0 })
}

// The master crashes before the replica has the lock, so a new owner can acquire it. The
// old hold is lost at its next renewal on the new master or, with a fixed lease or an
// unreachable new master, within its lease. Its Unlock returns ErrLost, and does not
// affect the new hold.
func TestAHoldThatWasNotReplicatedIsLostAfterAFailover(t *testing.T) {
	t.Parallel()
	const lease = 1500 * time.Millisecond
	for _, row := range []struct {
		name   string
		opts   []holdfast.AcquireOption
		bound  time.Duration // from the moment when the new master can be reached
		pinned bool          // the old holder keeps dialing the old master
	}{
		{name: "watchdog", bound: lease / 3},
		{name: "fixed lease", opts: []holdfast.AcquireOption{holdfast.WithLease(lease)}, bound: lease},
		{name: "new master unreachable", bound: lease, pinned: true},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			// An empty server stands in for a replica that has not received the lock.
			z := &movingEndpoint{Env: &fixture.Env{T: t, Server: redistest.Start(t)}, replica: redistest.Start(t)}
			z.pointTo(z.Server)
			other := z.client(holdfast.WithWatchdogTimeout(lease)).RLock("orders")
			holder := z.client(holdfast.WithWatchdogTimeout(lease))
			if row.pinned {
				holder = z.DirectClient(holdfast.WithWatchdogTimeout(lease))
			}
			h := z.MustLock(holder.RLock("orders"), row.opts...)
			old := z.Server
			z.Server = z.replica
			old.Kill()
			z.pointTo(z.replica)
			promoted := time.Now()
			newHold, err := other.TryLock(z.Ctx(), lease/3, 10*time.Second)
			if err != nil {
				z.Fatalf("TryLock on the new master: %v", err)
			}
			t.Logf("a new owner acquired after %v; the old hold: %v", time.Since(promoted).Round(time.Millisecond), h.Err())
			z.Await(row.bound, "the old hold is lost", h.Done())
			z.WantWithin(row.bound, "losing the old hold", promoted)
			z.WantError("the old hold", h.Err(), holdfast.ErrLost)
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
			z.WantCount(newHold, "1")
			z.WantError("the new hold", newHold.Err(), nil)
			z.MustUnlock(newHold)
		})
	}
}

// A master is partitioned from its replica, which is promoted. With
// min-replicas-to-write, the old master starts to refuse writes, so its hold is lost and
// it grants no new one. Without that setting, the old hold continues alongside the new
// one.
func TestAPartitionedMasterKeepsHoldsUnlessItRequiresAReplica(t *testing.T) {
	t.Parallel()
	const (
		lease  = redistest.ShortLease
		maxLag = time.Second
		bound  = maxLag + 2*time.Second + lease // from docs/guarantees.md; not asserted in real time
	)
	for _, row := range []struct {
		name        string
		minReplicas int
	}{{"min-replicas-to-write 1", 1}, {"min-replicas-to-write 0", 0}} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			if row.minReplicas > 0 {
				redistest.NeedRedis(t, 7, 0, "scripts ignore min-replicas-to-write")
			}
			z := newMovingEndpoint(t)
			z.Exec("CONFIG", "SET", "min-replicas-max-lag", int(maxLag.Seconds()))
			z.Exec("CONFIG", "SET", "min-replicas-to-write", row.minReplicas)
			minority := z.DirectClient(holdfast.WithWatchdogTimeout(lease))
			h := z.MustLock(minority.RLock("orders"))
			z.partition()
			partitioned := time.Now()
			z.promote()
			z.pointTo(z.replica)
			newHold := z.MustLock(z.client().RLock("orders")) // waits until the replicated lease expires
			t.Logf("a new owner acquired %v after the partition; the old hold: %v", time.Since(partitioned).Round(time.Millisecond), h.Err())
			if row.minReplicas == 0 {
				select {
				case <-h.Done():
					z.Errorf("the old hold: got %v, want it to continue, as docs/guarantees.md describes", h.Err())
				case <-time.After(time.Until(partitioned.Add(bound + fixture.Slack))): // the bound of the other case
				}
				z.MustUnlock(h)
				return
			}
			z.Await(bound, "the old hold is lost", h.Done())
			t.Logf("the old hold was lost %v after the partition", time.Since(partitioned).Round(time.Millisecond))
			z.WantError("the old hold", h.Err(), holdfast.ErrLost)
			_, err := minority.RLock("more orders").TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("TryLock of a free lock on the old master", err, "NOREPLICAS")
			_, err = minority.RLock("orders").TryLock(z.Ctx(), lease, 0)
			z.WantRefusal("TryLock on the old master", err, "NOREPLICAS")
			z.WantError("the new hold", newHold.Err(), nil)
			z.MustUnlock(newHold)
		})
	}
}
