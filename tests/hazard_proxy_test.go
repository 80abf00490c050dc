package tests

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// A sharded is a hazard with two servers behind a sharding proxy.
type sharded struct {
	*hazard
	redistest.ShardProxy
	addr string
}

func newSharded(t *testing.T, proxy redistest.ShardProxy) *sharded {
	proxy.Servers = []*redistest.Server{redistest.Start(t), redistest.Start(t)}
	return &sharded{hazard: &hazard{T: t}, ShardProxy: proxy, addr: proxy.Start(t)}
}

func (z *sharded) connect(opts ...holdfast.Option) *holdfast.Client {
	return z.newClient(z.dial(z.addr), opts...)
}

func numbered(format string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf(format, i))
	}
	return names
}

// lockAll acquires locks concurrently, so that the client can batch the operations.
func (z *hazard) lockAll(c *holdfast.Client, names []string) []holdfast.Hold {
	z.Helper()
	holds, errs := make([]holdfast.Hold, len(names)), make([]error, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { holds[i], errs[i] = c.RLock(name).TryLock(z.ctx(), 0, 0) })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		z.Fatal(err)
	}
	return holds
}

func (z *hazard) unlockAll(holds []holdfast.Hold) {
	var all sync.WaitGroup
	for _, h := range holds {
		all.Go(func() { z.want("Unlock", h.Unlock(z.ctx()), nil) })
	}
	all.Wait()
}

// wantLocked queries one name at a time, so each query reaches the lock's own server.
func (z *hazard) wantLocked(c *holdfast.Client, names []string, want bool) {
	z.Helper()
	for _, name := range names {
		if got, err := c.RLock(name).IsLocked(z.ctx()); got != want || err != nil {
			z.Fatalf("IsLocked(%q): got %v, %v, want %v", name, got, err, want)
		}
	}
}

// wantPlaced checks that batched acquires, renewals and releases, and a multi lock,
// reach each lock's own server.
func (z *hazard) wantPlaced(c, observer *holdfast.Client, names []string) {
	z.Helper()
	z.wantLocked(c, names, false)
	for range 2 { // the first round may precede the result of the probe
		holds := z.lockAll(c, names)
		z.wantLocked(observer, names, true)
		time.Sleep(45 * time.Second) // longer than the lease
		z.wantLocked(observer, names, true)
		z.unlockAll(holds)
		z.wantLocked(observer, names, false)

		multi := multiOf([]*holdfast.Client{c}, names)
		h := z.mustLock(multi)
		z.wantLocked(observer, names, true)
		z.mustUnlock(h)
		z.wantLocked(observer, names, false)
		z.mustLock(multi)
		_, err := multi.ForceUnlock(z.ctx())
		z.want("ForceUnlock", err, nil)
		z.wantLocked(observer, names, false)
	}
}

func byKey(route func(key string) int) redistest.ShardProxy {
	return redistest.ShardProxy{Route: func(_ string, keys []string) int { return route(keys[0]) }}
}

func TestHazardProxyBatchingKeepsKeysOnTheirServers(t *testing.T) {
	t.Parallel()
	orders := numbered("orders:%d", 16)
	var oneSlot []string
	for i := 0; len(oneSlot) < 8; i++ {
		if name := fmt.Sprint("orders:", i); keys.Slot(name) == 0 {
			oneSlot = append(oneSlot, name)
		}
	}
	segment := byKey(func(key string) int { return redistest.Hash(strings.Split(key, ":")[1]) })
	segment.Unknown = []string{"HELLO"}
	for name, c := range map[string]struct {
		proxy redistest.ShardProxy
		names [][]string // used in this order
	}{
		"forwards HELLO and INFO":  {names: [][]string{orders}},
		"rejects HELLO and INFO":   {redistest.ShardProxy{Unknown: []string{"HELLO", "INFO"}}, [][]string{orders}},
		"names in one Redis slot":  {names: [][]string{oneSlot}},
		"one hash tag, then many":  {names: [][]string{numbered("orders:{100}:%d", 8), numbered("orders:{10%d}", 16)}},
		"ignores hash tags":        {byKey(redistest.Hash), [][]string{numbered("{orders}:%d", 16)}},
		"hashes one key segment":   {segment, [][]string{numbered("user:1:%d", 8), numbered("user:%d:lock", 16)}},
		"weights of seven and one": {byKey(func(key string) int { return redistest.HashTag(key) / 224 }), [][]string{orders}},
		"routes by prefix": {
			byKey(func(key string) int { return strings.Count(key, "users:") }),
			[][]string{orders, slices.Concat(orders, numbered("users:%d", 16))},
		},
		"routes by a prefix with a digit": {
			byKey(func(key string) int { return strings.Count(key, "v2:") }),
			[][]string{numbered("v1:orders:%d", 4), {"v1:orders:1", "v2:orders:1"}},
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
			z := newSharded(t, c.proxy)
			client, observer := z.connect(), z.connect()
			for _, names := range c.names {
				z.wantPlaced(client, observer, names)
			}
		})
	}
}

// Each cluster checks slots, but the proxy chooses the cluster by the first key.
func TestHazardProxyRoutesByPrefixToTwoClusters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		proxy := byKey(func(key string) int { return strings.Count(key, "users:") })
		proxy.Servers = []*redistest.Server{redistest.StartClusterNode(t), redistest.StartClusterNode(t)}
		z := &sharded{hazard: &hazard{T: t}, addr: proxy.Start(t)}
		z.wantPlaced(z.connect(), z.connect(), []string{"orders:{42}", "users:{42}", "users:{43}"})
	})
}

func TestHazardProxyGetsASecondServer(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var second atomic.Int64
		z := newSharded(t, byKey(func(key string) int { return int(second.Load()) * redistest.HashTag(key) }))
		client, observer, names := z.connect(), z.connect(), numbered("orders:%d", 16)
		z.wantPlaced(client, observer, names)
		second.Store(1)
		time.Sleep(2 * time.Minute)
		z.wantPlaced(client, observer, names)
	})
}

// No probe can find a server that has only one particular key.
func TestHazardProxyWithoutBatching(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newSharded(t, byKey(func(key string) int { return strings.Count(key, "orders:15") }))
		client, observer := z.connect(holdfast.WithoutBatching()), z.connect()
		z.wantPlaced(client, observer, numbered("orders:%d", 8))
		z.wantPlaced(client, observer, numbered("orders:%d", 16))
	})
}

// A cluster client with its own slot map uses standalone servers, which accept any
// keys. A hook changes the slots after the operations were grouped.
func TestHazardOwnSlotMapWithAKeyPrefix(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &hazard{T: t}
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
		rdb.AddHook(keyPrefix("app:"))
		names := slices.Concat(numbered("orders:%d", 8), numbered("{orders:%d}", 8))
		z.wantPlaced(z.newClient(rdb), z.newClient(rdb), names)
	})
}

func TestHazardProxyRoutesRestoreDifferently(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, keyless := range []string{"RESTORE", "EVAL"} {
		redistest.RunVirtual(t, keyless+" goes to the first server", func(t *testing.T) {
			z := newSharded(t, redistest.ShardProxy{Route: func(command string, keys []string) int {
				if strings.HasPrefix(command, keyless) {
					return 0
				}
				return redistest.HashTag(keys[0])
			}})
			for range 5 { // a trial with a single key would pass for half of the clients
				c := z.connect()
				for _, name := range numbered("orders:%d", 120) {
					z.mustUnlock(z.mustLock(c.RLock(name))) // ErrLost if it was taken on another server
				}
			}
		})
	}
}

// Such a proxy separates the scripts of one lock, because their key lists differ.
func TestHazardProxySplitsTheKeysOfOneLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newSharded(t, redistest.ShardProxy{Route: func(_ string, keys []string) int { return redistest.Hash(keys[len(keys)-1]) }})
		c := z.connect()
		err := c.Check(z.ctx())
		var found holdfast.Findings
		if !errors.As(err, &found) || found[0].Kind != holdfast.FindingServer || !strings.Contains(err.Error(), "proxy") {
			t.Errorf("Check: got %v, want a FindingServer that names the proxy", err)
		}
		for _, l := range []holdfast.Lock{c.FairLock("orders"), c.FencedLock("orders"), c.ReadWriteLock("orders").ReadLock()} {
			_, err := l.Lock(z.ctx())
			z.wantAdvice("Lock", err, "proxy", "hash tags")
		}
		_, err = c.Semaphore("orders", holdfast.WithInitialPermits(1)).Acquire(z.ctx(), 1)
		z.wantAdvice("Acquire", err, "proxy", "hash tags")
		z.wantPlaced(c, z.connect(), numbered("orders:%d", 8)) // a plain lock has one key
	})
}

// Without hash tags, a lock's auxiliary keys are reachable only through its own key.
func TestHazardProxyCheckReportsItAndLeavesNothing(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newSharded(t, byKey(redistest.Hash))
		var log bytes.Buffer
		c := z.connect(holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		c.FairLock("orders")
		c.Semaphore("orders")
		c.PermitSemaphore("orders")
		c.CountDownLatch("orders")
		for range 4 {
			z.want("Check", c.Check(z.ctx()), nil)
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
		z := newSharded(t, redistest.ShardProxy{Unknown: []string{"SUBSCRIBE"}})
		z.mustLock(z.connect().RLock("orders"))
		c := z.connect()
		_, err := c.RLock("orders").Lock(z.ctx())
		z.wantAdvice("Lock", err, "proxy", "WithPolling")
		if err := c.Check(z.ctx()); err == nil || !strings.Contains(err.Error(), "proxy") {
			t.Errorf("Check: got %v, want an error that names the proxy", err)
		}
	})
}

func TestHazardTwemproxyIsNamedByCheck(t *testing.T) {
	t.Parallel()
	z := &hazard{T: t}
	addr := redistest.StartTwemproxy(t, "{}", redistest.Start(t), redistest.Start(t))
	for name, rdb := range map[string]*redis.Client{"default client": z.dial(addr), "without HELLO": redistest.NewTwemproxyClient(addr)} {
		if err := z.newClient(rdb).Check(z.ctx()); err == nil || !strings.Contains(err.Error(), "proxy") {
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
		"one prefix":    numbered("orders:%d", 500),
		"hash tags":     numbered("{orders:%d}", 500),
		"many prefixes": lettered,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newHazard(t, holdfast.WithoutRestore())
			for _, interrupt := range []func(){
				func() {},
				func() { time.Sleep(time.Hour) },
				func() { z.want("Restart", z.server.Restart(), nil); time.Sleep(time.Hour); z.warm() },
			} {
				interrupt()
				for range 2 {
					z.unlockAll(z.lockAll(z.client, names))
					time.Sleep(time.Second)
				}
				before := z.calls("evalsha") + z.calls("eval")
				z.unlockAll(z.lockAll(z.client, names))
				if got := z.calls("evalsha") + z.calls("eval") - before; got > 100 {
					t.Errorf("got %d script calls for 1000 operations, want at most 100", got)
				}
			}
			z.server.AwaitCleanup(t, "*")
		})
	}
}

// An ACL that lists whole lock names forbids the probe's key.
func TestHazardProbeIsForbidden(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, holdfast.WithClientInfo(""))
		z.redis("ACL", "SETUSER", "default", "resetkeys", "~orders:?")
		z.wantPlaced(z.client, z.direct(), numbered("orders:%d", 10))
		entries, err := z.server.Do(z.ctx(), "ACL", "LOG", 100).Slice()
		if err != nil || len(entries) > 2 {
			t.Errorf("got %d entries in ACL LOG, %v, want one a minute", len(entries), err)
		}
	})
}

// This ACL forbids the probe's random hash tags.
func TestAnACLWithAHashTagKeepsBatchingAndRestore(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, holdfast.WithClientInfo(""))
		z.redis("ACL", "SETUSER", "default", "resetkeys", "~{shop}:*")
		before := z.calls("evalsha")
		z.mustUnlock(z.mustLock(multiOf([]*holdfast.Client{z.client}, numbered("{shop}:orders:%d", 20))))
		if got := z.calls("evalsha") - before; got != 2 {
			t.Errorf("got %d script calls, want one to acquire and one to release", got)
		}
		if major, _ := z.server.Version(); major < 7 {
			return
		}
		c, restores := z.countRestores(func(key string) bool { return key == "{shop}:0" })
		z.startRestoring(c, "{shop}:first")
		z.tryAll(c, []string{"{shop}:0"})
		if restores.Load() == 0 {
			t.Error("got no RESTORE")
		}
	})
}

// What a probe finds within one hash tag does not apply to another.
func TestHazardProxyWithAnACLForEachHashTag(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newSharded(t, byKey(func(key string) int { return strings.Count(key, "{2}") }))
		for _, s := range z.Servers {
			z.want("ACL", s.Do(z.ctx(), "ACL", "SETUSER", "default", "resetkeys", "~{1}:*", "~{2}:*").Err(), nil)
		}
		client, observer := z.connect(), z.connect()
		z.wantPlaced(client, observer, []string{"{1}:a", "{1}:b"})
		z.wantPlaced(client, observer, []string{"{1}:a", "{2}:a"})
	})
}
