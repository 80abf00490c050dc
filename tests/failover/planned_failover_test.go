package failover

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// In these tests, a holder unlocks on the old master after the replica was promoted, and
// never wants the lock again. The lease is an hour, so only a repeated release can free
// the lock in time. The switchover tests assert the durations, in virtual time.

// plannedKinds are the lock types and semaphores, each with a contender that it excludes.
var plannedKinds = []kind{
	{name: "plain", hold: plainLock.hold},
	{name: "fair", hold: lock(func(c *holdfast.Client, name string) holdfast.Lock { return c.FairLock(name) })},
	{name: "fenced", hold: lock(func(c *holdfast.Client, name string) holdfast.Lock { return c.FencedLock(name) })},
	{name: "reader", hold: readLock, contend: writeLock},
	{name: "writer", hold: writeLock, contend: readLock},
	{name: "semaphore", hold: acquireSemaphore},
	{name: "permits", hold: acquirePermit},
}

// A clientSetting is a common variation of a Redis client and its user.
type clientSetting struct {
	minIdleConns int
	lifetime     time.Duration // ConnMaxLifetime
	info         string        // an ACL rule
}

// forEachSetting runs test with go-redis's default pool and with one that dials in the
// background, each with and without the permission for INFO.
func forEachSetting(t *testing.T, test func(p *plannedFixture, c clientSetting)) {
	t.Parallel()
	for i, c := range []clientSetting{{0, 0, "+info"}, {0, 0, "-info"}, {4, time.Second, "+info"}, {4, time.Second, "-info"}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			if i > 0 {
				redistest.Long(t)
			}
			test(newPlannedFixture(t), c)
		})
	}
}

// addUser creates the user "app" on each server.
func (p *plannedFixture) addUser(c clientSetting, servers ...*redistest.Server) {
	for _, server := range servers {
		p.do(server, "ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", c.info)
	}
}

// A plannedFixture tests a planned failover, with one hold of each kind.
type plannedFixture struct {
	*trial
	holds []holdfast.Hold
}

func newPlannedFixture(t *testing.T) *plannedFixture {
	t.Parallel()
	return &plannedFixture{trial: &trial{T: t, ctx: t.Context()}}
}

func (p *plannedFixture) process(rdb redis.UniversalClient) process {
	client, err := holdfast.New(rdb, holdfast.WithWatchdogTimeout(longLease), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	p.must(err)
	p.Cleanup(func() { _ = client.Close() })
	return process{clients: []*holdfast.Client{client}}
}

func (p *plannedFixture) acquireAll(holder process) {
	for _, k := range plannedKinds {
		h, err := k.hold(p.ctx, holder, tag+k.name)
		p.must(err)
		p.holds = append(p.holds, h)
	}
}

func (p *plannedFixture) unlockAll() {
	for _, h := range p.holds {
		p.must(h.Unlock(p.ctx))
	}
}

// wantAllFree waits until the contender has acquired every lock.
func (p *plannedFixture) wantAllFree(contender process) {
	ctx, cancel := context.WithTimeout(p.ctx, stepTimeout)
	defer cancel()
	for _, k := range plannedKinds {
		acquire := k.contend
		if acquire == nil {
			acquire = k.hold
		}
		h, err := acquire(ctx, contender, tag+k.name)
		if err != nil {
			p.Fatalf("%s on the new master: got %v, want it to be free", k.name, err)
		}
		p.must(h.Unlock(ctx))
	}
}

// startSentinel starts a master with two replicas, whose replication can stall.
func (p *plannedFixture) startSentinel() *sentinel {
	d := &sentinel{network: &network{trial: p.trial}}
	d.servers = redistest.StartSentinelVia(p, d.addPrimary, stepTimeout, 2)
	return d
}

// The releases do not reach the replicas. The former holder is idle, and learns of the
// failover only from Sentinel. It repeats them, so every lock is free on the new master.
func TestPlannedFailoverUnderSentinelRepeatsReleases(t *testing.T) {
	forEachSetting(t, func(p *plannedFixture, c clientSetting) {
		d := p.startSentinel()
		p.addUser(c, d.servers.Nodes...)
		p.acquireAll(p.process(d.servers.Client(p.T, func(o *redis.FailoverOptions) {
			o.Username, o.Password, o.MinIdleConns, o.ConnMaxLifetime = "app", "secret", c.minIdleConns, c.lifetime
		})))
		d.stall()
		p.unlockAll()
		d.servers.Failover(p.T)
		p.wantAllFree(p.process(d.servers.Client(p.T)))
	})
}

// go-redis leaves pub/sub connections on the old master. Sentinel closes them when it
// demotes that server, which this test prevents. A waiter and an observer must still
// subscribe on the new master.
func TestPlannedFailoverUnderSentinelMovesSubscriptions(t *testing.T) {
	p := newPlannedFixture(t)
	d := p.startSentinel()
	p.acquireAll(p.process(d.servers.Client(t)))
	waiter := p.process(d.servers.Client(t))
	ctx, cancel := context.WithCancel(p.ctx)
	defer p.tasks.Wait()
	defer cancel()
	p.tasks.Go(func() { _, _ = plainLock.hold(ctx, waiter, tag+"plain") })
	locktest.Observe(t, waiter.clients[0].RLock("observed"))
	areSubscribedOn := func(server *redistest.Server) func() bool {
		return func() bool {
			waited, _ := server.Do(p.ctx, "PUBSUB", "CHANNELS", "redisson_lock__channel:*plain*").StringSlice()
			observed, _ := server.Do(p.ctx, "PUBSUB", "CHANNELS", "redisson_lock__channel:*observed*").StringSlice()
			return len(waited) > 0 && len(observed) > 0
		}
	}
	p.eventually("both subscribe", areSubscribedOn(d.primary))
	d.awaitReplicas(d.primary, 2)
	d.do(d.primary, "ACL", "SETUSER", "default", "-slaveof", "-replicaof")
	p.eventually("both subscribe on the new master", areSubscribedOn(d.servers.Failover(t)))
}

// The former holder learns of the failover from the application's own commands, even if
// its cluster client is wrapped in another type. It repeats the releases that were not
// replicated, so every lock is free on the new master.
func TestPlannedFailoverInAClusterRepeatsReleases(t *testing.T) {
	type wrapper struct{ redis.UniversalClient }
	p := newPlannedFixture(t)
	d := &cluster{network: &network{trial: p.trial}}
	d.servers = redistest.StartClusterVia(p, d.addPrimary, 3, 2, "--cluster-node-timeout", "60000")
	rdb := d.servers.Client(t)
	p.acquireAll(p.process(rdb))
	wrapped, err := plainLock.hold(p.ctx, p.process(wrapper{rdb}), tag+"wrapped")
	p.must(err)
	d.stall()
	p.unlockAll()
	p.must(wrapped.Unlock(p.ctx))
	successor := d.servers.Nodes[3]
	d.do(successor, "CLUSTER", "FAILOVER", "TAKEOVER")
	p.eventually("the application reaches the new master", func() bool {
		_ = rdb.Set(p.ctx, tag+"application", 1, 0).Err()
		return successor.Do(p.ctx, "GET", tag+"application").Err() == nil
	})
	p.wantAllFree(p.process(d.servers.Client(t, func(o *redis.ClusterOptions) { o.Addrs = []string{successor.Addr()} })))
	p.eventually("a client with a wrapper repeats its release", func() bool {
		return successor.Do(p.ctx, "EXISTS", tag+"wrapped").Val() == int64(0)
	})
}

// The endpoint moves to a new master that missed the releases. The former holder reaches
// it because it uses another lock, and repeats them, so every lock is free there.
func TestPlannedFailoverBehindAnEndpointRepeatsReleases(t *testing.T) {
	forEachSetting(t, func(p *plannedFixture, c clientSetting) {
		d := &replicatedPrimary{trial: p.trial, primary: redistest.Start(p)}
		d.replicas = []*replica{d.addReplica(d.primary)}
		d.awaitReplicas(d.primary, 1)
		p.addUser(c, d.primary, d.replicas[0].Server)
		endpoint := faultproxy.New(p, d.primary.Addr(), 1)
		holder := p.process(d.primary.Client(p, func(o *redis.Options) {
			o.Addr, o.Username, o.Password = endpoint.Addr(), "app", "secret"
			o.MinIdleConns, o.ConnMaxLifetime = c.minIdleConns, c.lifetime
		}))
		p.acquireAll(holder)
		d.awaitReplicas(d.primary, 1)
		successor := d.promote()
		p.unlockAll()
		endpoint.Redirect(successor.Addr())
		h, err := plainLock.hold(p.ctx, holder, "another lock")
		p.must(err)
		p.must(h.Unlock(p.ctx))
		p.wantAllFree(p.process(successor.Client(p)))
	})
}
