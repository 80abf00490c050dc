package cluster

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// When a slot moves, the waiters for a lock, a semaphore and a latch subscribe on its new
// node. Release messages then wake the first two, and Wait returns after the countdown.
func TestWaitersResubscribeAfterASlotMigration(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	const semaphoreName, latchName = "{orders}:permits", "{orders}:latch"
	one := holdfast.WithInitialPermits(1)
	held := z.MustLock(z.Client.RLock("orders"))
	permit := z.MustAcquire(fixture.AcquirePermits(z.Client.Semaphore(semaphoreName, one).Acquire, 1))
	latch := z.Client.CountDownLatch(latchName)
	_, err := latch.TrySetCount(z.Ctx(), 1)
	z.WantError("TrySetCount", err, nil)

	r := fixture.NewRecorder()
	c := z.Connect(r.Options()...)
	lockWaiter := z.StartAcquire(c.RLock("orders").Lock)
	permitWaiter := z.StartAcquire(fixture.AcquirePermits(c.Semaphore(semaphoreName, one).Acquire, 1))
	opened := make(chan error, 1)
	go func() { opened <- c.CountDownLatch(latchName).Wait(t.Context()) }()
	awaitSubscriptions := func(node *redistest.Server) {
		t.Helper()
		awaitSubscription(z, keys.Channel("orders"), node)
		awaitSubscription(z, keys.SemaphoreChannel(semaphoreName), node)
		awaitSubscription(z, keys.LatchChannel(latchName, true), node)
	}

	from, to := ownerAndOther(z, "orders")
	awaitSubscriptions(from)
	z.Nodes.MoveSlot(t, keys.Slot("orders"), from, to)
	awaitSubscriptions(to)

	z.WantReleaseWakes(r, "Lock", lockWaiter, func() { z.MustUnlock(held) })
	z.WantReleaseWakes(r, "Acquire", permitWaiter, func() { z.MustUnlock(permit) })
	z.WantError("CountDown", latch.CountDown(z.Ctx()), nil)
	z.WantError("Wait", redistest.Await(t, fixture.Timeout, "Wait returns", opened), nil)
}

// When a master crashes, a waiter subscribes on the promoted replica, and the release
// message from there wakes it. The hold survives, and can be extended and unlocked.
func TestAWaiterResubscribesAfterAClusterFailover(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	z := newManualFailoverCluster(t)
	const name = migrationTag + ":lock"
	held := z.MustLock(z.Connect().RLock(name), holdfast.WithLease(time.Minute))
	r := fixture.NewRecorder()
	w := z.StartAcquire(z.Connect(r.Options()...).RLock(name).Lock)
	master := z.Nodes.MasterOf(name)
	replica := z.Nodes.ReplicasOf(master)[0]
	awaitSubscription(z, keys.Channel(name), master)
	awaitReplica(z, master)

	master.Kill()
	z.ExecOn(replica, "CLUSTER", "FAILOVER", "TAKEOVER")
	z.Nodes.AwaitOwner(t, keys.Slot(name), replica)
	awaitSubscription(z, keys.Channel(name), replica)
	// Extend retries until the holder's client has found the new master.
	z.WantError("Extend", held.Extend(z.Ctx(), time.Minute), nil)
	z.WantReleaseWakes(r, "Lock", w, func() { z.MustUnlock(held) })
}

// A waiter on a cluster is woken by the release message, not by the fallback poll.
func TestAReleaseWakesAWaiterOnACluster(t *testing.T) {
	t.Parallel()
	for _, kind := range []locktest.Kind{fixture.PlainKind, fixture.FairKind, fixture.FencedKind, fixture.WriteKind, fixture.ReadKind, fixture.MultiKind, fixture.MixedMultiKind} {
		redistest.RunVirtual(t, kind.Name, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
			connect := func() []*holdfast.Client { return []*holdfast.Client{newClusterClient(z)} }
			names, competitor := []string{"orders", "stock"}, kind.New
			if kind.NewConflicting != nil {
				competitor = kind.NewConflicting
			}
			held := z.MustLock(kind.New(connect(), names))
			w := fixture.StartWaiter(z.Ctx(), competitor(connect(), names))
			time.Sleep(100 * time.Millisecond)
			z.MustUnlock(held)
			z.AwaitAndUnlock(0, w)
		})
	}
}

// A caller of Wait on a cluster is woken by the latch's message, not by the fallback
// poll.
func TestOpeningALatchWakesAWaiterOnACluster(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
		latch, other := newClusterClient(z).CountDownLatch("orders"), newClusterClient(z).CountDownLatch("orders")
		_, err := latch.TrySetCount(z.Ctx(), 1)
		z.WantError("TrySetCount", err, nil)
		opened := make(chan error, 1)
		go func() { opened <- other.Wait(t.Context()) }()
		time.Sleep(100 * time.Millisecond)
		z.WantError("CountDown", latch.CountDown(z.Ctx()), nil)
		z.WantError("Wait", redistest.Await(t, fixture.Slack, "Wait returns", opened), nil)
	})
}

// newClusterClient returns a client of z.Server, which must be a cluster of one node.
func newClusterClient(z *fixture.Env) *holdfast.Client {
	rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{z.Server.Addr()}})
	z.Cleanup(func() { _ = rdb.Close() })
	return z.NewClient(rdb)
}
