package network

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// These tests check that a cluster client's work is batched by server, and not by slot.

// forShardedClients runs test in virtual time with each kind of cluster client.
func forShardedClients(t *testing.T, test func(c *staticCluster, rdb redis.UniversalClient)) {
	t.Parallel()
	for _, name := range []string{"new", "wrapped"} {
		for slots, dial := range map[string]func(*staticCluster) *redis.ClusterClient{
			"cluster": (*staticCluster).dial, "own slot map": (*staticCluster).dialWithOwnSlotMap,
		} {
			redistest.RunVirtual(t, name+"/"+slots, func(t *testing.T) {
				c := newStaticCluster(t)
				c.noPolicies = true
				test(c, clusterClients[name](c.Env, dial(c)))
			})
		}
	}
}

// countWorkers records the highest number of concurrent commands and pipelines of rdb, each of
// which occupies a goroutine and a connection.
func countWorkers(rdb redis.UniversalClient) (peak *atomic.Int64) {
	var mu sync.Mutex
	var running int64
	add := func(n int64) {
		mu.Lock()
		defer mu.Unlock()
		running += n
		peak.Store(max(peak.Load(), running))
	}
	peak = new(atomic.Int64)
	rdb.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
		add(1)
		defer add(-1)
		return send()
	}))
	return peak
}

// concurrently runs call for each of n names in its own goroutine.
func concurrently(n int, call func(name string)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { call(fmt.Sprint("partition:", i)) })
	}
	wg.Wait()
}

func isInFirstShard(name string) bool { return keys.Slot(name) < keys.Slots/2 }

// firstCalls reach Redis in different ways. Only some wait for the probe of the publish command.
var firstCalls = map[string]func(ctx context.Context, c *holdfast.Client, name string) error{
	"lock": func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.RLock(name).TryLock(ctx, 3*time.Second, time.Minute)
		return err
	},
	"multi lock": func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.MultiLock(c.RLock("{"+name+"}a"), c.RLock("{"+name+"}b")).TryLock(ctx, 3*time.Second, time.Minute)
		return err
	},
	"rate limiter": func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.RateLimiter(name, 1, time.Second).TryAcquire(ctx, 1, 3*time.Second)
	},
	"latch": func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.CountDownLatch(name).Wait(ctx)
	},
}

// The servers are 15 ms away and do not have the program yet. The first 128 calls do not
// wait for the slot map, so each of them may have a worker.
func TestFirstCallsOnAClusterAreBatchedByServer(t *testing.T) {
	redistest.QuickRows(t, ".*/new/cluster|(multi_)?lock/wrapped/own_slot_map")
	t.Parallel()
	for kind, call := range firstCalls {
		t.Run(kind, func(t *testing.T) {
			forShardedClients(t, func(c *staticCluster, rdb redis.UniversalClient) {
				for _, shard := range c.shards.Load() {
					shard[0].SetRoundTrip(15 * time.Millisecond)
				}
				workers, client := countWorkers(rdb), c.NewClient(rdb)
				concurrently(2000, func(name string) { c.WantError(name, call(c.Context(), client, name), nil) })
				if n, queries := workers.Load(), c.queries.Load(); n > 180 || queries > 180 {
					c.Errorf("got %d workers and %d queries for the slot map, want at most 180 of each", n, queries)
				}
			})
		})
	}
}

// The frozen master has slot 0, for which the client loads the slot map.
func TestAFrozenMasterDoesNotDelayFirstCallsOnAnother(t *testing.T) {
	forShardedClients(t, func(c *staticCluster, rdb redis.UniversalClient) {
		frozen := c.shards.Load()[0][0]
		c.WantError("freezing", frozen.Pause(), nil)
		defer frozen.Resume()
		client, start := c.NewClient(rdb), time.Now()
		concurrently(600, func(name string) {
			if isInFirstShard(name) {
				_ = firstCalls["rate limiter"](c.Context(), client, name)
				return
			}
			time.Sleep(time.Millisecond) // the calls for the frozen master come first
			c.WantError(name, firstCalls["rate limiter"](c.Context(), client, name), nil)
			c.WantWithin(100*time.Millisecond, name, start)
		})
	})
}

// Since 9.24, go-redis has no node for the slots of a failed master. Older versions keep it.
// It also reloads the map after each failed send, which makes about 850 queries for any number
// of calls.
func TestTheSlotsOfAFailedMasterShareTheirWorkers(t *testing.T) {
	redistest.QuickRows(t, "new/.*")
	t.Parallel()
	for _, name := range []string{"new", "wrapped"} {
		for when, usedBefore := range map[string]bool{"before the first call": false, "later": true} {
			redistest.RunVirtual(t, name+"/"+when, func(t *testing.T) {
				c := newStaticCluster(t)
				c.noPolicies = true
				rdb, shards := c.dial(), c.shards.Load()
				workers, client := countWorkers(rdb), c.NewClient(clusterClients[name](c.Env, rdb))
				if usedBefore {
					c.MustUnlock(c.MustLock(client.RLock("{a}")))
				}
				c.shards.Store(&[2][]*redistest.Server{shards[0][:1], shards[1]})
				c.failed.Store(shards[0][0])
				shards[0][0].Kill()
				if usedBefore {
					rdb.ReloadState(c.Ctx())
					time.Sleep(time.Second)
				}
				concurrently(2000, func(name string) {
					if err := firstCalls["rate limiter"](c.Context(), client, name); !isInFirstShard(name) {
						c.WantError(name, err, nil)
					}
				})
				if n, queries := workers.Load(), c.queries.Load(); n > 180 || queries > 2000 {
					c.Errorf("got %d workers and %d queries for the slot map, want at most 180 and 2000", n, queries)
				}
			})
		}
	}
}
