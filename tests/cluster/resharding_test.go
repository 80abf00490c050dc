package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// A slot moves back and forth under eight workers.
func TestHazardSlotMoves(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	const moves = 6
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	patient, end := context.WithTimeout(context.Background(), moves*fixture.Timeout)
	defer end()
	var inside [2]fixture.OverlapCounter
	var slowest [len(inside)]time.Duration // not atomic: the race detector watches the locks
	var workers sync.WaitGroup
	for i := range 8 {
		which := i % len(inside)
		l := z.Connect().RLock(fmt.Sprintf("{orders}:%d", which))
		workers.Go(func() {
			for ctx.Err() == nil {
				start := time.Now()
				h, err := l.Lock(patient)
				if err != nil {
					z.Errorf("Lock: %v", err)
					return
				}
				inside[which].Enter()
				slowest[which] = max(slowest[which], time.Since(start))
				inside[which].Leave()
				if err := h.Unlock(patient); err != nil {
					z.Errorf("Unlock: %v", err)
				}
			}
		})
	}
	from, to := masters(z, "{orders}")
	turns := func() int64 { return inside[0].Turns.Load() + inside[1].Turns.Load() }
	for range moves {
		before := turns()
		z.Nodes.MoveSlot(t, keys.Slot("{orders}"), from, to)
		from, to = to, from
		redistest.Eventually(t, fixture.Timeout, "the workers have gone on", func() bool { return turns() > before+20 })
		// A master that does not know the other's epoch yet would claim the slot with too low
		// a one, and then each would send clients to the other.
		redistest.Eventually(t, fixture.Timeout, "the masters agree", func() bool { return z.Epoch(from) == z.Epoch(to) })
	}
	cancel()
	workers.Wait()
	if n := inside[0].Overlaps.Load() + inside[1].Overlaps.Load(); n > 0 {
		z.Errorf("%d overlaps", n)
	}
	t.Logf("%d turns, the slowest Lock took %v", turns(), max(slowest[0], slowest[1]).Round(time.Millisecond))
}

// A waiter whose slot has moved away hears of the release at the new place.
func TestHazardSlotMovesWhileWaiting(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	held := z.MustLock(z.Connect().RLock("orders"))
	w := fixture.StartWaiter(z.Ctx(), z.Client.RLock("orders"))
	from, to := masters(z, "orders")
	channel := "redisson_lock__channel:{orders}"
	// From 7.0 on a channel belongs to its slot's node; before, every node has every message.
	major, _ := from.Version()
	sharded := major >= 7
	question := map[bool]string{true: "SHARDNUMSUB", false: "NUMSUB"}[sharded]
	subscribed := func(node *redistest.Server) bool {
		reply, err := node.Do(z.Ctx(), "PUBSUB", question, channel).Slice()
		return err == nil && reply[1] != int64(0)
	}
	redistest.Eventually(t, fixture.Timeout, "it is subscribed", func() bool { return subscribed(from) || !sharded && subscribed(to) })
	z.Nodes.MoveSlot(t, keys.Slot("orders"), from, to)
	redistest.Eventually(t, 3*time.Second, "it is subscribed at the new place", func() bool { return subscribed(to) || !sharded && subscribed(from) })
	z.MustUnlock(held)
	z.AwaitAndUnlock(2*time.Second, w)
}

// So does who waits for permits, or for a latch.
func TestHazardSlotMovesWhileOthersAreWaitedFor(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	seats := func() *holdfast.Semaphore {
		return z.Connect().Semaphore("{orders}:seats", holdfast.WithInitialPermits(1))
	}
	held, err := seats().Acquire(z.Ctx(), 1)
	z.WantError("Acquire", err, nil)
	latch := z.Connect().CountDownLatch("orders")
	_, err = latch.TrySetCount(z.Ctx(), 1)
	z.WantError("TrySetCount", err, nil)
	other, ctx := seats(), z.Ctx()
	seated, opened := make(chan error, 1), make(chan error, 1)
	go func() { // ends with ctx at the latest, as the next one
		h, err := other.Acquire(ctx, 1)
		if err == nil {
			err = h.Unlock(ctx)
		}
		seated <- err
	}()
	go func() { opened <- z.Client.CountDownLatch("orders").Wait(ctx) }()
	time.Sleep(100 * time.Millisecond) // both have asked, or ask while it moves
	from, to := masters(z, "orders")
	z.Nodes.MoveSlot(t, keys.Slot("orders"), from, to)
	z.WantError("Unlock", held.Unlock(z.Ctx()), nil)
	z.WantError("CountDown", latch.CountDown(z.Ctx()), nil)
	for what, done := range map[string]chan error{"permits": seated, "the latch": opened} {
		select {
		case err := <-done:
			z.WantError("who waits for "+what, err, nil)
		case <-time.After(fixture.Timeout):
			z.Errorf("who waits for %s did not go on", what)
		}
	}
}

// A lock has moved with its slot, and the lease of who reads beside the write has not yet: the read does not end when the write is forced.
func TestHazardSlotMovesWhileAWriteIsForced(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	l := z.Client.ReadWriteLock("orders")
	writes := z.MustLock(l.WriteLock())
	reads, err := l.ReadLock().Lock(writes.Context(z.Ctx()))
	z.WantError("Lock beside the write", err, nil)
	from, to := masters(z, "orders")
	slot := keys.Slot("orders")
	z.WantError("the move", errors.Join(z.Nodes.BeginMove(z.Ctx(), slot, from, to), z.Nodes.MoveKeys(z.Ctx(), from, to, "orders")), nil)
	_, err = l.WriteLock().ForceUnlock(z.Ctx())
	z.WantError("ForceUnlock", err, holdfast.ErrUnavailable)
	z.WantError("the end of the move", z.Nodes.FinishMove(z.Ctx(), slot, from, to), nil)
	if freed, err := l.WriteLock().ForceUnlock(z.Ctx()); !freed || err != nil {
		t.Errorf("ForceUnlock: got %v %v, want true", freed, err)
	}
	z.MustUnlock(reads)
}

// A master dies, then its replica as well.
func TestHazardClusterLosesAMaster(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const lease = 4 * time.Second
	z := fixture.NewCluster(t, 3, 1)
	l := z.Connect(holdfast.WithWatchdogTimeout(lease)).RLock("orders")
	h := z.MustLock(l)
	master := z.Nodes.MasterOf("orders")
	z.Server = z.Nodes.ReplicasOf(master)[0]
	w := fixture.StartWaiter(t.Context(), z.Client.RLock("orders"), holdfast.WithLease(time.Minute))
	master.Kill()
	redistest.Eventually(t, fixture.Timeout, "the replica has taken over", func() bool { return z.Nodes.MasterOf("orders") == z.Server })
	select {
	case <-h.Done():
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
	case <-time.After(lease * 4 / 3): // by then it was renewed at the new master, or is lost
		z.WantCount(h, "1")
		z.MustUnlock(h)
	}
	z.AwaitAndUnlock(lease+6*time.Second, w)

	elsewhere := "orders elsewhere"
	for i := 0; z.Nodes.MasterOf(elsewhere) == z.Server; i++ {
		elsewhere = fmt.Sprint("orders elsewhere ", i)
	}
	z.Server.Kill() // nobody has the slot now, and a cluster serves all slots or none
	for name, says := range map[string]string{"orders": "connection refused", elsewhere: "CLUSTERDOWN"} {
		lock := z.Client.RLock(name)
		redistest.Eventually(t, fixture.Timeout, "the cluster is down", func() bool {
			h, err := lock.TryLock(z.Ctx(), 0, 0)
			if err == nil {
				_ = h.Unlock(z.Ctx()) // may be too late already
			}
			return err != nil && strings.Contains(err.Error(), says)
		})
		_, err := lock.TryLock(z.Ctx(), redistest.ShortLease, 0)
		z.WantRefusal("TryLock", err, says)
	}
	w = fixture.StartWaiter(z.Ctx(), z.Client.RLock("orders"))
	if err := z.Server.Restart(); err != nil {
		z.Fatal(err)
	}
	z.AwaitAndUnlock(fixture.Timeout, w)
}

// A cluster client has retries of its own; no script may get into them.
func TestHazardClusterCommandIsLost(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Cluster{Env: &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}}
		z.Proxy = faultproxy.New(t, z.Server.Addr(), 1)
		behind := z.NewClient(z.ClusterClientBehindProxy())
		lock, other := behind.RLock("orders"), z.DirectClient().RLock("orders")
		if _, err := lock.IsLocked(z.Ctx()); err != nil {
			z.Fatal(err)
		}
		for _, loss := range fixture.LossModes {
			spoilVerb(z, "rlock.acquire", "", loss.Decision)
			outer := z.MustLock(lock)
			z.WantCount(outer, "1")
			spoilVerb(z, "rlock.acquire", "", loss.Decision)
			inner, err := lock.Lock(outer.Context(z.Ctx()))
			if err != nil {
				z.Fatal(err)
			}
			z.WantCount(outer, "2")
			spoilVerb(z, "rlock.release", outer.Owner(), loss.Decision)
			z.MustUnlock(inner)
			z.WantCount(outer, "1")
			spoilVerb(z, "rlock.release", outer.Owner(), loss.Decision)
			z.MustUnlock(outer)
			z.AwaitFree(fixture.Slack)

			held := z.MustLock(other)
			sent := spoilVerb(z, "rlock.force", "", loss.Decision)
			_, err = lock.ForceUnlock(z.Ctx())
			z.WantRefusal("ForceUnlock", err)
			if n := sent.Load(); n != 1 {
				z.Errorf("%s: ForceUnlock was sent %d times, want once", loss.Name, n)
			}
			_ = held.Unlock(z.Ctx()) // ErrLost where it was executed
			z.AwaitFree(fixture.Slack)

			spoilVerb(z, "rlock.acquire", "", loss.Decision)
			single, err := lock.TryLock(z.Ctx(), 0, 0)
			if err != nil {
				z.Fatalf("%s: TryLock: %v", loss.Name, err)
			}
			z.MustUnlock(single)
			z.AwaitFree(fixture.Slack)
		}
	})
}

// spoilVerb decides about the next script with this verb, for this owner if not "", and
// counts those that come from now on. What is released in the background, for losses
// before, goes its way.
func spoilVerb(z *fixture.Cluster, verb, owner string, d faultproxy.Decision) *atomic.Int64 {
	var seen atomic.Int64
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name == "EVALSHA" && c.Runs(verb) &&
			(owner == "" || slices.Contains(c.Args, owner)) && seen.Add(1) == 1 {
			return d
		}
		return faultproxy.Pass
	})
	return &seen
}

// A waiter on a cluster is woken by the release message, not by the safety poll.
func TestAReleaseWakesAWaiterOnACluster(t *testing.T) {
	t.Parallel()
	for _, kind := range []locktest.Kind{fixture.PlainKind, fixture.FairKind, fixture.FencedKind, fixture.WriteKind, fixture.ReadKind, fixture.MultiKind, fixture.MixedMultiKind} {
		redistest.RunVirtual(t, kind.Name, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
			connect := func() []*holdfast.Client {
				rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{z.Server.Addr()}})
				t.Cleanup(func() { _ = rdb.Close() })
				return []*holdfast.Client{z.NewClient(rdb)}
			}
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
