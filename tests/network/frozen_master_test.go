package network

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A host freezes with the master of one shard and the replica of the other. go-redis asks the
// nodes for the slot map in random order, so some clients begin with a frozen one.
func TestEveryClientFindsThePromotedReplicaOfAFrozenMaster(t *testing.T) {
	redistest.QuickRows(t, "new")
	t.Parallel()
	for name, pass := range clusterClients {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			c := newStaticCluster(t)
			c.Defaults = []holdfast.Option{fixture.WithoutGrace} // which would hide a late client
			shards := c.shards.Load()
			master, replica := shards[0][0], shards[0][1]
			var clients []*holdfast.Client
			var holds []holdfast.Hold
			for i := range 20 { // about one in three depends on the limit for a frozen node
				client, lock := c.NewClient(pass(c.Env, c.dial())), fmt.Sprint("{b}:job:", i)
				clients, holds = append(clients, client), append(holds, c.MustLock(client.RLock(lock)))
				c.ExecOn(replica, "RESTORE", lock, 30_000, master.Do(c.Ctx(), "DUMP", lock).Val())
			}
			time.Sleep(8 * time.Second) // the first renewals are due after about 9 to 10 s
			for _, frozen := range []*redistest.Server{master, shards[1][1]} {
				c.WantError("freezing", frozen.Pause(), nil)
				defer frozen.Resume()
			}
			promotion := time.Now().Add(4 * time.Second)
			time.AfterFunc(time.Until(promotion), func() {
				c.shards.Store(&[2][]*redistest.Server{{replica}, shards[1]})
			})

			var wg sync.WaitGroup
			for i, client := range clients {
				do := func(tag string) error {
					nothing := func(context.Context) error { return nil }
					return client.RLock(fmt.Sprint(tag, i)).Do(t.Context(), nothing, holdfast.WithWait(time.Second))
				}
				wg.Go(func() {
					for do("{b}") != nil && time.Since(promotion) < 5*time.Second {
					}
					if late := time.Since(promotion); late >= 5*time.Second {
						t.Errorf("client %d: got no lock for %v after the promotion, want less than 5s", i, late)
					}
				})
				wg.Go(func() {
					for ; time.Now().Before(promotion); time.Sleep(500 * time.Millisecond) {
						if err := do("{a}"); err != nil {
							t.Errorf("client %d, on the healthy master: got %v, want the lock", i, err)
						}
					}
				})
			}
			wg.Wait()
			time.Sleep(time.Until(promotion.Add(5 * time.Second)))
			for _, h := range holds {
				if ttl, err := replica.Do(c.Ctx(), "TTL", h.Name()).Int(); ttl < 24 {
					t.Errorf("%s: got a TTL of %d s, %v, want a renewal since the promotion", h.Name(), ttl, err)
				}
				c.MustUnlock(h)
			}
		})
	}
}

// The clients have sent no command of their own when a master freezes, so their probe for the
// publish command may go to that master.
func TestAFirstLockIsAcquiredDespiteAFrozenMaster(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"new", "wrapped"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			c := newStaticCluster(t)
			shards := c.shards.Load()
			var locks []holdfast.Lock
			for i := range 4 {
				rdb := c.dial()
				locks = append(locks, c.NewClient(clusterClients[name](c.Env, rdb)).RLock(fmt.Sprint("{b}", i)))
				c.WantError("SET", rdb.Set(c.Ctx(), "{b}app", 1, 0).Err(), nil)
			}
			c.WantError("freezing", shards[0][0].Pause(), nil)
			defer shards[0][0].Resume()
			time.AfterFunc(4*time.Second, func() { c.shards.Store(&[2][]*redistest.Server{shards[0][1:], shards[1]}) })
			var wg sync.WaitGroup
			for _, lock := range locks {
				wg.Go(func() {
					if _, err := lock.TryLock(t.Context(), 9*time.Second, time.Second); err != nil {
						t.Errorf("got %v, want the lock within 5s of the promotion", err)
					}
				})
			}
			wg.Wait()
		})
	}
}

// A service starts while a master is frozen. The first lock that it creates is on that master,
// but its first call is for one on the other.
func TestAFrozenMasterDoesNotDelayFirstLocksOnAnother(t *testing.T) {
	t.Parallel()
	tags := [2]string{"{b}", "{a}"}
	for name, pass := range clusterClients {
		for frozen := range tags {
			redistest.RunVirtual(t, fmt.Sprintf("%s, shard %d", name, frozen), func(t *testing.T) {
				c := newStaticCluster(t)
				shards := c.shards.Load()
				c.seed = shards[1-frozen][0]
				var clients []*holdfast.Client
				for range 8 { // go-redis sends some commands to a random node
					clients = append(clients, c.NewClient(pass(c.Env, c.dial())))
				}
				c.WantError("freezing", shards[frozen][0].Pause(), nil)
				defer shards[frozen][0].Resume()
				for _, client := range clients {
					client.RLock(tags[frozen])
					start := time.Now()
					h := c.MustLock(client.RLock(tags[1-frozen]), holdfast.WithWait(0))
					c.MustUnlock(h)
					c.WantWithin(400*time.Millisecond, "the first lock", start)
				}
			})
		}
	}
}

// The cluster is healthy but slow, and a hook refuses a probe while another one is running.
func TestARefusedSecondProbeDoesNotFailTheFirstLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := newStaticCluster(t)
		for _, shard := range c.shards.Load() {
			shard[0].SetRoundTrip(40 * time.Millisecond)
		}
		rdb := c.dial()
		var probes atomic.Int32
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			if cmds[0].Name() == "pubsub" && probes.Add(1) > 1 {
				return errors.New("too many concurrent commands")
			}
			return send()
		}))
		c.MustUnlock(c.MustLock(c.NewClient(rdb).FairLock("{b}"), holdfast.WithWait(0))) // which waits for the probe
		if n := probes.Load(); n < 2 {
			t.Errorf("got %d probes, want several", n)
		}
	})
}

// A service starts when a master has crashed, and its replica is promoted a little later.
func TestAFirstLockFindsTheSuccessorOfADeadMaster(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"new", "wrapped"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			c := newStaticCluster(t)
			shards := c.shards.Load()
			shards[0][0].Kill()
			time.AfterFunc(4*time.Second, func() { c.shards.Store(&[2][]*redistest.Server{shards[0][1:], shards[1]}) })
			client := c.NewClient(clusterClients[name](c.Env, c.dial()))
			c.MustUnlock(c.MustLock(client.RLock("{b}"), holdfast.WithWait(9*time.Second)))
		})
	}
}

// The only node that the client knows takes over a second for the first slot map.
func TestTheFirstSlotMapMayTakeLong(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.shards.Load()[1][0].SetRoundTrip(1100 * time.Millisecond)
		rdb := c.dial()
		c.NewClient(rdb)
		c.WantError("the application's SET", rdb.Set(c.Ctx(), "{b}app", 1, 0).Err(), nil)
	})
}

// No command fails, so only the master's silence can cause a reload.
func TestAClientWithoutAReadTimeoutLeavesAFrozenMaster(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.readTimeout = -1
		lock, shards := c.NewClient(c.dial()).RLock("{b}"), c.shards.Load()
		c.MustUnlock(c.MustLock(lock))
		time.Sleep(time.Second)
		c.WantError("freezing", shards[0][0].Pause(), nil)
		defer shards[0][0].Resume()
		c.shards.Store(&[2][]*redistest.Server{shards[0][1:], shards[1]})
		c.MustUnlock(c.MustLock(lock, holdfast.WithWait(5*time.Second+fixture.Grace)))
	})
}

// Duplicates have blocked all workers of the frozen master, so an acquire and a renewal are
// still queued for it when the client learns of the promotion. Neither waits for a worker.
func TestCallsQueuedForAFrozenMasterGoToItsReplica(t *testing.T) {
	t.Parallel()
	for _, promotion := range []time.Duration{3500 * time.Millisecond, 5500 * time.Millisecond} {
		redistest.RunVirtual(t, promotion.String(), func(t *testing.T) {
			c := newStaticCluster(t)
			c.readTimeout = -1
			rdb, shards := c.dial(), c.shards.Load()
			client, master, replica := c.NewClient(rdb, fixture.WithoutGrace), shards[0][0], shards[0][1]
			held := c.MustLock(client.RLock("{b}:held"))
			c.ExecOn(replica, "RESTORE", held.Name(), 30_000, master.Do(c.Ctx(), "DUMP", held.Name()).Val())
			time.Sleep(8 * time.Second) // before the first renewal
			c.WantError("freezing", master.Pause(), nil)
			defer master.Resume()
			var wg sync.WaitGroup
			var acquired atomic.Int64
			const callers = 4
			for i := range callers {
				wg.Go(func() {
					if _, err := client.RLock(fmt.Sprint("{b}", i)).TryLock(t.Context(), time.Minute, time.Minute); err == nil {
						acquired.Add(1)
					}
				})
			}
			defer wg.Wait()

			time.Sleep(promotion)
			c.shards.Store(&[2][]*redistest.Server{{replica}, shards[1]})
			redistest.Eventually(t, 5*time.Second, "the client knows the new master", func() bool {
				node, err := rdb.MasterForKey(c.Ctx(), "{b}")
				return err == nil && node.Options().Addr == replica.Addr()
			})
			time.Sleep(500 * time.Millisecond)
			if n := acquired.Load(); n != callers {
				t.Errorf("after 500ms: got %d locks, want %d", n, callers)
			}
			time.Sleep(time.Second)
			if ttl, err := replica.Do(c.Ctx(), "TTL", held.Name()).Int(); ttl < 28 {
				t.Errorf("after 1.5s: got a TTL of %d s, %v, want a renewal", ttl, err)
			}
		})
	}
}

// Every node takes 2.5 s to reply. Once the client has adapted, it does not ask for the slot map.
// It gets the map if it has another reason to ask, although that takes longer than a frozen node
// is given.
func TestASlowClusterGetsNoQueriesForItsSlotMap(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := newStaticCluster(t)
		rdb := c.dial()
		client := c.NewClient(rdb)
		c.MustUnlock(c.MustLock(client.RLock("{b}")))
		time.Sleep(time.Second)
		shards, before := c.shards.Load(), c.queries.Load()
		for _, shard := range shards {
			for _, node := range shard {
				node.SetRoundTrip(2500 * time.Millisecond)
			}
		}
		var wg sync.WaitGroup
		end := time.Now().Add(45 * time.Second)
		for i := range 4 {
			wg.Go(func() {
				for lock := client.RLock(fmt.Sprint("{b}", i)); time.Now().Before(end); {
					_ = lock.Do(t.Context(), func(context.Context) error { return nil })
				}
			})
		}
		// Right after the slowdown, no command may be answered for several round trips.
		time.Sleep(15 * time.Second)
		if n := c.queries.Load() - before; n > 10 {
			t.Errorf("in the first 15s: got %d queries for the slot map, want at most 10", n)
		}
		before = c.queries.Load()
		wg.Wait()
		if n := c.queries.Load() - before; n != 0 {
			t.Errorf("got %d queries for the slot map, want 0", n)
		}

		c.shards.Store(&[2][]*redistest.Server{shards[1], shards[0]})
		rdb.ReloadState(c.Ctx())
		time.Sleep(25 * time.Second) // new connections need several round trips
		if node, err := rdb.MasterForKey(c.Ctx(), "{b}"); err != nil || node.Options().Addr != shards[1][0].Addr() {
			t.Errorf("after a reload: got the master %v, %v, want %s", node, err, shards[1][0].Addr())
		}
	})
}
