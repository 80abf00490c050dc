package proxies

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A proxy sends a script to one server, so a batch with keys of several servers would
// store locks in the wrong place. The client's probe, which tests whether keys share a
// server, must detect each routing rule. A second client then sees every acquire, renewal
// and release on the lock's own server.
func TestBatchingBehindAProxyKeepsKeysOnTheirServers(t *testing.T) {
	t.Parallel()
	orders := fixture.NumberedNames("orders:%d", 16)
	var oneSlot []string
	for i := 0; len(oneSlot) < 8; i++ {
		if name := fmt.Sprint("orders:", i); keys.Slot(name) == 0 {
			oneSlot = append(oneSlot, name)
		}
	}
	segment := fixture.ByKey(func(key string) int { return redistest.Hash(strings.Split(key, ":")[1]) })
	segment.Unknown = []string{"HELLO"}
	for name, c := range map[string]struct {
		proxy redistest.ShardProxy
		names [][]string // used in this order
	}{
		"forwards HELLO and INFO":  {names: [][]string{orders}},
		"rejects HELLO and INFO":   {redistest.ShardProxy{Unknown: []string{"HELLO", "INFO"}}, [][]string{orders}},
		"names in one Redis slot":  {names: [][]string{oneSlot}},
		"one hash tag, then many":  {names: [][]string{fixture.NumberedNames("orders:{100}:%d", 8), fixture.NumberedNames("orders:{10%d}", 16)}},
		"ignores hash tags":        {fixture.ByKey(redistest.Hash), [][]string{fixture.NumberedNames("{orders}:%d", 16)}},
		"hashes one key segment":   {segment, [][]string{fixture.NumberedNames("user:1:%d", 8), fixture.NumberedNames("user:%d:lock", 16)}},
		"weights of seven and one": {fixture.ByKey(func(key string) int { return redistest.HashTag(key) / 224 }), [][]string{orders}},
		"routes by prefix": {
			fixture.ByKey(func(key string) int { return strings.Count(key, "users:") }),
			[][]string{orders, slices.Concat(orders, fixture.NumberedNames("users:%d", 16))},
		},
		"routes by a prefix with a digit": {
			fixture.ByKey(func(key string) int { return strings.Count(key, "v2:") }),
			[][]string{fixture.NumberedNames("v1:orders:%d", 4), {"v1:orders:1", "v2:orders:1"}},
		},
		"routes by the last key": {
			redistest.ShardProxy{Route: func(_ string, keys []string) int { return redistest.HashTag(keys[len(keys)-1]) }},
			[][]string{orders},
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			if len(c.names) == 1 {
				redistest.Long(t) // the conformance suite has such a case
			}
			z := fixture.NewSharded(t, c.proxy)
			client, observer := z.Connect(), z.Connect()
			for _, names := range c.names {
				wantCorrectRouting(z.Env, client, observer, names)
			}
		})
	}
}

// Each cluster checks slots, but the proxy chooses the cluster by the first key. Keys of
// the same slot must therefore not share a batch without a probe.
func TestKeysStayOnTheirClusterBehindAProxyForTwoClusters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy := fixture.ByKey(func(key string) int { return strings.Count(key, "users:") })
		proxy.Servers = []*redistest.Server{redistest.StartClusterNode(t), redistest.StartClusterNode(t)}
		z := &fixture.Sharded{Env: &fixture.Env{T: t}, Addr: proxy.Start(t)}
		wantCorrectRouting(z.Env, z.Connect(), z.Connect(), []string{"orders:{42}", "users:{42}", "users:{43}"})
	})
}

// The probe first finds a single server. That result must expire, so that the client
// stops batching after the proxy has started to distribute keys.
func TestTheClientDetectsThatAProxyGotASecondServer(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var second atomic.Int64
		z := fixture.NewSharded(t, fixture.ByKey(func(key string) int { return int(second.Load()) * redistest.HashTag(key) }))
		client, observer, names := z.Connect(), z.Connect(), fixture.NumberedNames("orders:%d", 16)
		wantCorrectRouting(z.Env, client, observer, names)
		second.Store(1)
		time.Sleep(2 * time.Minute)
		wantCorrectRouting(z.Env, client, observer, names)
	})
}

// No probe can find a server that has only one particular key. WithoutBatching still
// sends each operation to the right server.
func TestWithoutBatchingIsSafeBehindAnUndetectableProxy(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, fixture.ByKey(func(key string) int { return strings.Count(key, "orders:15") }))
		client, observer := z.Connect(holdfast.WithoutBatching()), z.Connect()
		wantCorrectRouting(z.Env, client, observer, fixture.NumberedNames("orders:%d", 8))
		wantCorrectRouting(z.Env, client, observer, fixture.NumberedNames("orders:%d", 16))
	})
}

// A cluster client with its own slot map uses standalone servers, which accept any keys.
// A hook changes the slots after the operations were grouped, and no server would reject
// the resulting batch. Every operation must still reach its lock's own server.
func TestKeysStayOnTheirServersWithACustomSlotMapAndAKeyPrefix(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t}
		slots := []redis.ClusterSlot{
			{End: keys.Slots/2 - 1, Nodes: []redis.ClusterNode{{Addr: redistest.Start(t).Addr()}}},
			{Start: keys.Slots / 2, End: keys.Slots - 1, Nodes: []redis.ClusterNode{{Addr: redistest.Start(t).Addr()}}},
		}
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{
			ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil },
			Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
				_, port, _ := net.SplitHostPort(addr) // go-redis drops a loopback host
				return simnet.Dial(ctx, network, "127.0.0.1:"+port)
			},
		})
		t.Cleanup(func() { _ = rdb.Close() })
		rdb.AddHook(fixture.KeyPrefix("app:"))
		names := slices.Concat(fixture.NumberedNames("orders:%d", 8), fixture.NumberedNames("{orders:%d}", 8))
		wantCorrectRouting(z, z.NewClient(rdb), z.NewClient(rdb), names)
	})
}

// The proxy routes only one of RESTORE and EVAL by key. A client must not switch to
// acquiring with RESTORE, because its release script would go to another server. Each of
// five clients locks and unlocks 120 names, enough to consider that switch, without an
// error.
func TestLocksWorkIfAProxyRoutesRestoreAndScriptsDifferently(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, keyless := range []string{"RESTORE", "EVAL"} {
		redistest.RunVirtual(t, keyless+" goes to the first server", func(t *testing.T) {
			z := fixture.NewSharded(t, redistest.ShardProxy{Route: func(command string, keys []string) int {
				if strings.HasPrefix(command, keyless) {
					return 0
				}
				return redistest.HashTag(keys[0])
			}})
			for range 5 { // a trial with a single key would pass for half of the clients
				c := z.Connect()
				for _, name := range fixture.NumberedNames("orders:%d", 120) {
					z.MustUnlock(z.MustLock(c.RLock(name))) // ErrLost if it was taken on another server
				}
			}
		})
	}
}

// Such a proxy separates the scripts of one lock, because their key lists differ. Check
// and the acquires name the proxy as the cause, and plain locks still work.
func TestLocksWithSeveralKeysAreRefusedIfAProxyRoutesByTheLastKey(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, redistest.ShardProxy{Route: func(_ string, keys []string) int { return redistest.Hash(keys[len(keys)-1]) }})
		c := z.Connect()
		err := c.Check(z.Ctx())
		var found holdfast.Findings
		if !errors.As(err, &found) || found[0].Kind != holdfast.FindingServer || !strings.Contains(err.Error(), "proxy") {
			t.Errorf("Check: got %v, want a FindingServer that names the proxy", err)
		}
		for _, l := range []holdfast.Lock{c.FairLock("orders"), c.FencedLock("orders"), c.ReadWriteLock("orders").ReadLock()} {
			_, err := l.Lock(z.Ctx())
			z.WantAdvice("Lock", err, "proxy", "hash tags")
		}
		_, err = c.Semaphore("orders", holdfast.WithInitialPermits(1)).Acquire(z.Ctx(), 1)
		z.WantAdvice("Acquire", err, "proxy", "hash tags")
		z.WantAdvice("a rate limiter", c.RateLimiter("orders", 1, time.Second).Acquire(z.Ctx(), 1), "proxy", "hash tags")
		wantCorrectRouting(z.Env, c, z.Connect(), fixture.NumberedNames("orders:%d", 8)) // a plain lock has one key
	})
}

// The proxy ignores hash tags. Check succeeds but logs a warning about it. A lock's
// auxiliary keys are then reachable only through its own key, and Check must delete its
// test keys that way.
func TestCheckWarnsOfAShardingProxyAndLeavesNoKeys(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, fixture.ByKey(redistest.Hash))
		var log bytes.Buffer
		c := z.Connect(holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		c.FairLock("orders")
		c.Semaphore("orders")
		c.PermitSemaphore("orders")
		c.CountDownLatch("orders")
		c.RateLimiter("orders", 1, time.Second)
		for range 4 {
			z.WantError("Check", c.Check(z.Ctx()), nil)
		}
		if !strings.Contains(log.String(), "a proxy distributes keys") {
			t.Errorf("got log %q, want a warning about the proxy", &log)
		}
		for _, s := range z.Servers {
			s.AwaitCleanup(t, "*")
		}
	})
}

// Check names the proxy as the cause, and what waiters do instead.
func TestCheckReportsAProxyThatRejectsSubscribe(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, redistest.ShardProxy{Unknown: []string{"SUBSCRIBE"}})
		const want = "if this is a proxy without pub/sub, waiters poll"
		if err := z.Connect().Check(z.Ctx()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Check: got %v, want an error with %q", err, want)
		}
	})
}

// Check fails behind twemproxy and names a proxy as the cause, whether or not the Redis
// client sends HELLO.
func TestCheckReportsTwemproxyAsAProxy(t *testing.T) {
	t.Parallel()
	z := &fixture.Env{T: t}
	addr := redistest.StartTwemproxy(t, "{}", redistest.Start(t), redistest.Start(t))
	for name, rdb := range map[string]*redis.Client{"default client": z.Dial(addr), "without HELLO": redistest.NewTwemproxyClient(addr)} {
		if err := z.NewClient(rdb).Check(z.Ctx()); err == nil || !strings.Contains(err.Error(), "proxy") {
			t.Errorf("%s: got %v, want an error that names the proxy", name, err)
		}
		_ = rdb.Close()
	}
}

// Without a proxy, operations are batched for any pattern of names, and again after an
// idle hour or a server restart. Locking and unlocking 500 names takes at most 100 script
// calls, and leaves no key.
func TestDirectConnectionsAreBatched(t *testing.T) {
	t.Parallel()
	var lettered []string
	for i := range 500 {
		lettered = append(lettered, fmt.Sprintf("%c%c:lock", 'a'+i/26, 'a'+i%26))
	}
	for name, names := range map[string][]string{
		"one prefix":    fixture.NumberedNames("orders:%d", 500),
		"hash tags":     fixture.NumberedNames("{orders:%d}", 500),
		"many prefixes": lettered,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, holdfast.WithoutRestore())
			for _, interrupt := range []func(){
				func() {},
				func() { time.Sleep(time.Hour) },
				func() { z.WantError("Restart", z.Server.Restart(), nil); time.Sleep(time.Hour); z.WarmUp() },
			} {
				interrupt()
				// A probe covers only the prefixes of the batch that starts it, and the
				// scheduler decides the size of that batch. Ten calls outnumber the batch
				// workers, so each burst adds at least two prefixes, until 64 cover all keys.
				for burst := range slices.Chunk(names, 10) {
					z.UnlockAll(z.LockAll(z.Client, burst))
					time.Sleep(500 * time.Millisecond) // in total, less than the interval between probes
				}
				before := z.CommandCount("evalsha") + z.CommandCount("eval")
				z.UnlockAll(z.LockAll(z.Client, names))
				if got := z.CommandCount("evalsha") + z.CommandCount("eval") - before; got > 100 {
					t.Errorf("got %d script calls for 1000 operations, want at most 100", got)
				}
			}
			z.Server.AwaitCleanup(t, "*")
		})
	}
}

// An ACL that lists whole lock names denies the probe for proxies and the epoch marker. Locks
// still work, and a client tries each at most once a minute.
func TestLocksWorkIfTheACLDeniesTheProbe(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithClientInfo(""))
		z.Exec("ACL", "SETUSER", "default", "resetkeys", "~orders:?")
		wantCorrectRouting(z, z.Client, z.DirectClient(), fixture.NumberedNames("orders:%d", 10))
		entries, err := z.Server.Do(z.Ctx(), "ACL", "LOG", 100).Slice()
		if major, _ := z.Server.Version(); major < 7 { // ForceUnlock cannot test for the permission first
			entries = slices.DeleteFunc(entries, func(e any) bool { return strings.Contains(fmt.Sprint(e), ":holdfast_value") })
		}
		if err != nil || len(entries) > 4 { // of two clients
			t.Errorf("got %d entries in ACL LOG, %v, want one a minute", len(entries), err)
		}
	})
}

// This ACL denies the probe's random hash tags. The client probes within the permitted
// tag instead, and so can still use batches and RESTORE.
func TestAnACLWithAHashTagKeepsBatchingAndRestore(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithClientInfo(""))
		z.Exec("ACL", "SETUSER", "default", "resetkeys", "~{shop}:*")
		before := z.CommandCount("evalsha")
		z.MustUnlock(z.MustLock(fixture.MultiOf([]*holdfast.Client{z.Client}, fixture.NumberedNames("{shop}:orders:%d", 20))))
		if got := z.CommandCount("evalsha") - before; got != 2 {
			t.Errorf("got %d script calls, want one to acquire and one to release", got)
		}
		if major, _ := z.Server.Version(); major < 7 {
			return
		}
		c, restores := z.CountRestores(func(key string) bool { return key == "{shop}:0" })
		z.StartRestoring(c, "{shop}:first")
		z.TryAll(c, []string{"{shop}:0"})
		if restores.Load() == 0 {
			t.Error("got no RESTORE")
		}
	})
}

// The ACL confines each probe to one hash tag, and the proxy routes two tags to different
// servers. Their keys must not share a batch.
func TestAProbeWithinOneHashTagDoesNotApplyToAnother(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, fixture.ByKey(func(key string) int { return strings.Count(key, "{2}") }))
		for _, s := range z.Servers {
			z.WantError("ACL", s.Do(z.Ctx(), "ACL", "SETUSER", "default", "resetkeys", "~{1}:*", "~{2}:*").Err(), nil)
		}
		client, observer := z.Connect(), z.Connect()
		wantCorrectRouting(z.Env, client, observer, []string{"{1}:a", "{1}:b"})
		wantCorrectRouting(z.Env, client, observer, []string{"{1}:a", "{2}:a"})
	})
}

// Each shard gets a marker of its own until the client has found the proxy. That is no failover, and
// afterward no lock depends on another shard.
func TestTheShardsBehindAProxyStartNoGracePeriod(t *testing.T) {
	t.Parallel()
	for name, proxy := range map[string]redistest.ShardProxy{"with HELLO": {}, "without HELLO": {Unknown: []string{"HELLO"}}} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.NewSharded(t, proxy)
			for range 2 {
				client := z.Connect()
				for _, name := range fixture.NumberedNames("order:%d", 10) {
					start := time.Now()
					z.MustUnlock(z.MustLock(client.RLock(name), fixture.SingleAttempt))
					z.WantWithin(0, name, start)
					time.Sleep(300 * time.Millisecond)
				}
				for _, shard := range z.Servers {
					z.ExecOn(shard, "DEL", fixture.EpochKey)
				}
				z.MustUnlock(z.MustLock(client.RLock("order:0")))
				for _, shard := range z.Servers {
					if shard.Do(z.Ctx(), "EXISTS", fixture.EpochKey).Val() != int64(0) {
						t.Error("got a new epoch marker, want none behind a known proxy")
					}
				}
			}
		})
	}
}

// The endpoint has only one server at a time, and keeps the client's connections open.
func TestAProxyThatChangesMastersStartsAGracePeriod(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var master atomic.Int64
		z := fixture.NewSharded(t, fixture.ByKey(func(string) int { return int(master.Load()) }))
		lock := z.Connect().RLock("orders")
		z.MustUnlock(z.MustLock(lock))
		master.Store(1)
		start := time.Now()
		z.MustUnlock(z.MustLock(lock))
		if took := time.Since(start); took < fixture.Grace-time.Second {
			t.Errorf("acquired after %v, want a grace period", took)
		}
	})
}
