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

// wantLocked queries one name at a time, so each query reaches the lock's own server.
func wantLocked(z *fixture.Env, c *holdfast.Client, names []string, want bool) {
	z.Helper()
	for _, name := range names {
		if got, err := c.RLock(name).IsLocked(z.Ctx()); got != want || err != nil {
			z.Fatalf("IsLocked(%q): got %v, %v, want %v", name, got, err, want)
		}
	}
}

// wantPlaced checks that batched acquires, renewals and releases, and a multi lock,
// reach each lock's own server.
func wantPlaced(z *fixture.Env, c, observer *holdfast.Client, names []string) {
	z.Helper()
	wantLocked(z, c, names, false)
	for range 2 { // the first round may precede the result of the probe
		holds := z.LockAll(c, names)
		wantLocked(z, observer, names, true)
		time.Sleep(45 * time.Second) // longer than the lease
		wantLocked(z, observer, names, true)
		z.UnlockAll(holds)
		wantLocked(z, observer, names, false)

		multi := fixture.MultiOf([]*holdfast.Client{c}, names)
		h := z.MustLock(multi)
		wantLocked(z, observer, names, true)
		z.MustUnlock(h)
		wantLocked(z, observer, names, false)
		z.MustLock(multi)
		_, err := multi.ForceUnlock(z.Ctx())
		z.WantError("ForceUnlock", err, nil)
		wantLocked(z, observer, names, false)
	}
}

func TestHazardProxyBatchingKeepsKeysOnTheirServers(t *testing.T) {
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
				wantPlaced(z.Env, client, observer, names)
			}
		})
	}
}

// Each cluster checks slots, but the proxy chooses the cluster by the first key.
func TestHazardProxyRoutesByPrefixToTwoClusters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy := fixture.ByKey(func(key string) int { return strings.Count(key, "users:") })
		proxy.Servers = []*redistest.Server{redistest.StartClusterNode(t), redistest.StartClusterNode(t)}
		z := &fixture.Sharded{Env: &fixture.Env{T: t}, Addr: proxy.Start(t)}
		wantPlaced(z.Env, z.Connect(), z.Connect(), []string{"orders:{42}", "users:{42}", "users:{43}"})
	})
}

func TestHazardProxyGetsASecondServer(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var second atomic.Int64
		z := fixture.NewSharded(t, fixture.ByKey(func(key string) int { return int(second.Load()) * redistest.HashTag(key) }))
		client, observer, names := z.Connect(), z.Connect(), fixture.NumberedNames("orders:%d", 16)
		wantPlaced(z.Env, client, observer, names)
		second.Store(1)
		time.Sleep(2 * time.Minute)
		wantPlaced(z.Env, client, observer, names)
	})
}

// No probe can find a server that has only one particular key.
func TestHazardProxyWithoutBatching(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, fixture.ByKey(func(key string) int { return strings.Count(key, "orders:15") }))
		client, observer := z.Connect(holdfast.WithoutBatching()), z.Connect()
		wantPlaced(z.Env, client, observer, fixture.NumberedNames("orders:%d", 8))
		wantPlaced(z.Env, client, observer, fixture.NumberedNames("orders:%d", 16))
	})
}

// A cluster client with its own slot map uses standalone servers, which accept any
// keys. A hook changes the slots after the operations were grouped.
func TestHazardOwnSlotMapWithAKeyPrefix(t *testing.T) {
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
		wantPlaced(z, z.NewClient(rdb), z.NewClient(rdb), names)
	})
}

func TestHazardProxyRoutesRestoreDifferently(t *testing.T) {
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

// Such a proxy separates the scripts of one lock, because their key lists differ.
func TestHazardProxySplitsTheKeysOfOneLock(t *testing.T) {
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
		wantPlaced(z.Env, c, z.Connect(), fixture.NumberedNames("orders:%d", 8)) // a plain lock has one key
	})
}

// Without hash tags, a lock's auxiliary keys are reachable only through its own key.
func TestHazardProxyCheckReportsItAndLeavesNothing(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, fixture.ByKey(redistest.Hash))
		var log bytes.Buffer
		c := z.Connect(holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		c.FairLock("orders")
		c.Semaphore("orders")
		c.PermitSemaphore("orders")
		c.CountDownLatch("orders")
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

func TestHazardProxyRejectsSubscribe(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, redistest.ShardProxy{Unknown: []string{"SUBSCRIBE"}})
		z.MustLock(z.Connect().RLock("orders"))
		c := z.Connect()
		_, err := c.RLock("orders").Lock(z.Ctx())
		z.WantAdvice("Lock", err, "proxy", "WithPolling")
		if err := c.Check(z.Ctx()); err == nil || !strings.Contains(err.Error(), "proxy") {
			t.Errorf("Check: got %v, want an error that names the proxy", err)
		}
	})
}

func TestHazardTwemproxyIsNamedByCheck(t *testing.T) {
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

// Without a proxy, operations are batched again after any kind of interruption.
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
				for range 2 {
					z.UnlockAll(z.LockAll(z.Client, names))
					time.Sleep(time.Second)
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

// An ACL that lists whole lock names forbids the probe's key.
func TestHazardProbeIsForbidden(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithClientInfo(""))
		z.Exec("ACL", "SETUSER", "default", "resetkeys", "~orders:?")
		wantPlaced(z, z.Client, z.DirectClient(), fixture.NumberedNames("orders:%d", 10))
		entries, err := z.Server.Do(z.Ctx(), "ACL", "LOG", 100).Slice()
		if err != nil || len(entries) > 2 {
			t.Errorf("got %d entries in ACL LOG, %v, want one a minute", len(entries), err)
		}
	})
}

// This ACL forbids the probe's random hash tags.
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

// What a probe finds within one hash tag does not apply to another.
func TestHazardProxyWithAnACLForEachHashTag(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewSharded(t, fixture.ByKey(func(key string) int { return strings.Count(key, "{2}") }))
		for _, s := range z.Servers {
			z.WantError("ACL", s.Do(z.Ctx(), "ACL", "SETUSER", "default", "resetkeys", "~{1}:*", "~{2}:*").Err(), nil)
		}
		client, observer := z.Connect(), z.Connect()
		wantPlaced(z.Env, client, observer, []string{"{1}:a", "{1}:b"})
		wantPlaced(z.Env, client, observer, []string{"{1}:a", "{2}:a"})
	})
}
