package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A lost is a program that knows one node of a cluster, by a plain client: NewUniversalClient makes
// one of a single address, that of a configuration endpoint say.
type lost struct {
	*fixture.Cluster
	client      *holdfast.Client
	here, there *redistest.Server
}

func newLost(t *testing.T) *lost {
	t.Helper()
	z := &lost{Cluster: fixture.NewCluster(t, 2, 0)}
	z.here, z.there = z.Nodes.Nodes[0], z.Nodes.Nodes[1]
	rdb := redis.NewUniversalClient(&redis.UniversalOptions{Addrs: []string{z.here.Addr()}})
	t.Cleanup(func() { _ = rdb.Close() })
	z.client = z.NewClient(rdb)
	return z
}

// on names a lock whose key is on a node.
func (z *lost) on(node *redistest.Server) string {
	name := "orders"
	for z.Nodes.MasterOf(name) != node {
		name += "x"
	}
	return name
}

var clusterAdvice = []string{"single-node Redis client is connected to a cluster", "redis.NewClusterClient", "IsClusterMode", "MOVED"}

// Whoever asks for a lock of another node is told at once which client to use, whatever the kind and the
// call. The locks of its own node work.
func TestHazardPlainClientAtOneNodeOfACluster(t *testing.T) {
	t.Parallel()
	z := newLost(t)
	here, there := z.on(z.here), z.on(z.there)
	c := z.client
	for kind, lock := range map[string]func(name string) holdfast.Lock{
		"RLock":     func(name string) holdfast.Lock { return c.RLock(name) },
		"FairLock":  func(name string) holdfast.Lock { return c.FairLock(name) },
		"MultiLock": func(name string) holdfast.Lock { return c.MultiLock(c.RLock("{"+here+"}"), c.RLock(name)) },
		"polling": func(name string) holdfast.Lock {
			return c.RLock(name, holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(time.Hour) }))
		},
	} {
		for deed, call := range map[string]func(l holdfast.Lock) (holdfast.Hold, error){
			"Lock":       func(l holdfast.Lock) (holdfast.Hold, error) { return l.Lock(z.Ctx()) },
			"TryLock(0)": func(l holdfast.Lock) (holdfast.Hold, error) { return l.TryLock(z.Ctx(), 0, 0) },
			"TryLock":    func(l holdfast.Lock) (holdfast.Hold, error) { return l.TryLock(z.Ctx(), time.Hour, 0) },
		} {
			_, err := call(lock(there))
			z.WantAdvice(fmt.Sprintf("%s of a %s on another node", deed, kind), err, clusterAdvice...)
		}
		if kind == "MultiLock" {
			continue
		}
		z.MustUnlock(z.MustLock(lock(here)))
	}
	z.here.AwaitCleanup(t, "*orders*")
}

// The slot moves away while locks are held and waited for: who waits is told, and who holds loses the lock as
// he would have.
func TestHazardSlotMovesAwayFromAPlainClient(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for kind, lock := range map[string]func(c *holdfast.Client, name string) holdfast.Lock{
		"RLock":    func(c *holdfast.Client, name string) holdfast.Lock { return c.RLock(name) },
		"FairLock": func(c *holdfast.Client, name string) holdfast.Lock { return c.FairLock(name) },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			z := newLost(t)
			name := z.on(z.here)
			held := z.MustLock(lock(z.client, name))
			w := fixture.StartWaiter(z.Ctx(), lock(z.NewClient(z.here.Client(t)), name))
			second := fixture.StartWaiter(z.Ctx(), lock(z.client, name))
			redistest.Eventually(t, fixture.Timeout, "they wait", func() bool {
				reply, err := z.here.Do(z.Ctx(), "PUBSUB", "CHANNELS").Slice()
				return err == nil && len(reply) > 0
			})
			z.Nodes.MoveSlot(t, keys.Slot(name), z.here, z.there)
			start := time.Now()
			for _, w := range []*fixture.Waiter{w, second} {
				z.Await(6*time.Second, "who waits is told", w.Done)
				z.WantRefusal("who waits", w.Err, clusterAdvice...)
			}
			t.Logf("told after %v", time.Since(start).Round(time.Millisecond))
			if err := held.Err(); err != nil {
				t.Errorf("the hold: got %v, want it to be trusted for its window", err)
			}
		})
	}
}

// At the only node of a cluster a plain client has every lock, and is woken by everybody.
func TestHazardPlainClientAtTheOnlyNodeOfACluster(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "no sharded channels")
	z := fixture.NewCluster(t, 1, 0)
	client := z.NewClient(z.Nodes.Nodes[0].Client(t))
	z.MustUnlock(z.MustLock(client.RLock("orders"))) // only what a first TryLock tells by the way goes one way
	wakesAndIsWoken(z, client, fixture.Peer{Cluster: z, Sharded: true}, fixture.Peer{Cluster: z, Sharded: false})
}

// A proxy is in front of a cluster, and does not say so. Once in a while it passes on what a node says whose slot has moved.
type proxyHook struct {
	moved int // answers still to come
	asked int
}

func (*proxyHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (p *proxyHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (p *proxyHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		switch name := strings.ToLower(cmd.Name()); {
		case name == "hello" && len(cmd.Args()) == 1:
			cmd.SetErr(fixture.ErrorReply("ERR unknown command 'HELLO'"))
		case name == "evalsha" && p.asked < p.moved:
			p.asked++
			cmd.SetErr(fixture.ErrorReply("MOVED 7629 10.0.0.7:6379"))
		default:
			return next(ctx, cmd)
		}
		return cmd.Err()
	}
}

func TestHazardMovedBehindAProxyPasses(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		rdb := z.Dial(z.Server.Addr())
		proxy := &proxyHook{moved: 3}
		rdb.AddHook(proxy)
		h := z.MustLock(z.NewClient(rdb).RLock("orders"))
		if proxy.asked != proxy.moved {
			t.Errorf("MOVED was answered %d times, want %d: this shows nothing", proxy.asked, proxy.moved)
		}
		z.MustUnlock(h)
	})
}

// The port is a Sentinel's: whoever asks it for a lock is told so.
func TestHazardSentinelIsTakenForAServer(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t, 1)
	z := &fixture.Env{T: t}
	for name, rdb := range map[string]redis.UniversalClient{
		"a plain client":            z.Dial(sentinel.Addrs()[0]),
		"RESP2":                     z.Dial(sentinel.Addrs()[0], func(o *redis.Options) { o.Protocol = 2 }),
		"in a type of a team's own": &fixture.WrappedClient{UniversalClient: z.Dial(sentinel.Addrs()[0])},
	} {
		c := z.NewClient(rdb)
		for kind, lock := range map[string]holdfast.Lock{
			"RLock": c.RLock("orders"), "FairLock": c.FairLock("orders"), "MultiLock": c.MultiLock(c.RLock("orders"), c.RLock("more orders")),
		} {
			_, err := lock.Lock(z.Ctx())
			z.WantAdvice(name+", "+kind, err, "Sentinel", "redis.NewFailoverClient", "MasterName")
		}
	}
}

func TestHazardAdviceDoesNotDependOnAPromptHello(t *testing.T) {
	t.Parallel()
	for answer, advice := range map[fixture.ErrorReply]string{
		"MOVED 7629 127.0.0.1:6379":     "redis.NewClusterClient",
		"ERR unknown command 'evalsha'": "redis.NewFailoverClient",
	} {
		redistest.RunVirtual(t, advice, func(t *testing.T) {
			z := fixture.New(t)
			rdb := z.Dial(z.Server.Addr())
			rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
				switch {
				case cmd.Name() == "evalsha":
					return answer
				case cmd.Name() == "hello" && len(cmd.Args()) == 1:
					time.Sleep(time.Second)
				}
				return nil
			}))
			_, err := z.NewClient(rdb).RLock("orders").TryLock(z.Ctx(), 0, 0)
			z.WantAdvice("TryLock", err, advice)
		})
	}
}
