package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A singleNodeFixture connects a plain client to one node of a cluster.
// NewUniversalClient returns such a client for a single address, such as a configuration
// endpoint.
type singleNodeFixture struct {
	*fixture.Cluster
	client        *holdfast.Client
	local, remote *redistest.Server // client is connected to local
}

func newSingleNodeFixture(t *testing.T) *singleNodeFixture {
	t.Helper()
	z := &singleNodeFixture{Cluster: fixture.NewCluster(t, 2, 0)}
	z.local, z.remote = z.Nodes.Nodes[0], z.Nodes.Nodes[1]
	rdb := redis.NewUniversalClient(&redis.UniversalOptions{Addrs: []string{z.local.Addr()}})
	t.Cleanup(func() { _ = rdb.Close() })
	z.client = z.NewClient(rdb)
	return z
}

// nameOn returns a lock name whose key belongs to node.
func (z *singleNodeFixture) nameOn(node *redistest.Server) string {
	name := "orders"
	for z.Nodes.MasterOf(name) != node {
		name += "x"
	}
	return name
}

// clusterAdvice lists what the error for a lock on another node must contain.
var clusterAdvice = []string{"single-node Redis client is connected to a cluster", "redis.NewClusterClient", "IsClusterMode", "MOVED"}

// Acquiring a lock on another node fails instead of waiting, and the error names the
// right client type. Locks on the client's own node work.
func TestAPlainClientRejectsLocksOnOtherClusterNodes(t *testing.T) {
	t.Parallel()
	z := newSingleNodeFixture(t)
	localName, remoteName := z.nameOn(z.local), z.nameOn(z.remote)
	c := z.client
	for kind, lock := range map[string]func(name string) holdfast.Lock{
		"RLock":     func(name string) holdfast.Lock { return c.RLock(name) },
		"FairLock":  func(name string) holdfast.Lock { return c.FairLock(name) },
		"MultiLock": func(name string) holdfast.Lock { return c.MultiLock(c.RLock("{"+localName+"}"), c.RLock(name)) },
		"polling": func(name string) holdfast.Lock {
			return c.RLock(name, holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(time.Hour) }))
		},
	} {
		for op, call := range map[string]func(l holdfast.Lock) (holdfast.Hold, error){
			"Lock":       func(l holdfast.Lock) (holdfast.Hold, error) { return l.Lock(z.Ctx()) },
			"TryLock(0)": func(l holdfast.Lock) (holdfast.Hold, error) { return l.TryLock(z.Ctx(), 0, 0) },
			"TryLock":    func(l holdfast.Lock) (holdfast.Hold, error) { return l.TryLock(z.Ctx(), time.Hour, 0) },
		} {
			_, err := call(lock(remoteName))
			z.WantAdvice(fmt.Sprintf("%s of a %s on another node", op, kind), err, clusterAdvice...)
		}
		if kind == "MultiLock" {
			continue
		}
		z.MustUnlock(z.MustLock(lock(localName)))
	}
	z.local.AwaitCleanup(t, "*orders*")
}

// The refusal of one call is not an outage for the calls that are queued behind it.
func TestQueuedCallsOfAPlainClientAllGetTheAdvice(t *testing.T) {
	t.Parallel()
	z := newSingleNodeFixture(t)
	c := z.NewClient(z.local.Client(t), holdfast.WithRetry(func() backoff.BackOff { return &backoff.StopBackOff{} }))
	lock := c.RLock(z.nameOn(z.remote))
	redistest.Eventually(t, fixture.Timeout, "the client has detected the cluster", func() bool {
		_, err := lock.Lock(z.Ctx())
		return !errors.Is(err, holdfast.ErrUnavailable)
	})
	var calls sync.WaitGroup
	for range 20 {
		calls.Go(func() {
			if _, err := lock.Lock(z.Ctx()); !strings.Contains(fmt.Sprint(err), "redis.NewClusterClient") {
				t.Errorf("got %v, want the advice to use a cluster client", err)
			}
		})
	}
	calls.Wait()
}

// The waiters get an error that names the right client type. An existing hold remains
// valid, because its trust window has not ended.
func TestWaitersOfAPlainClientFailWhenTheirSlotMovesAway(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for kind, lock := range map[string]func(c *holdfast.Client, name string) holdfast.Lock{
		"RLock":    func(c *holdfast.Client, name string) holdfast.Lock { return c.RLock(name) },
		"FairLock": func(c *holdfast.Client, name string) holdfast.Lock { return c.FairLock(name) },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			z := newSingleNodeFixture(t)
			name := z.nameOn(z.local)
			held := z.MustLock(lock(z.client, name))
			w := fixture.StartWaiter(z.Ctx(), lock(z.NewClient(z.local.Client(t)), name))
			second := fixture.StartWaiter(z.Ctx(), lock(z.client, name))
			redistest.Eventually(t, fixture.Timeout, "a waiter is subscribed", func() bool {
				reply, err := z.local.Do(z.Ctx(), "PUBSUB", "CHANNELS").Slice()
				return err == nil && len(reply) > 0
			})
			z.Nodes.MoveSlot(t, keys.Slot(name), z.local, z.remote)
			for _, w := range []*fixture.Waiter{w, second} {
				z.Await(6*time.Second, "the waiter returns", w.Done)
				z.WantRefusal("the waiter", w.Err, clusterAdvice...)
			}
			if err := held.Err(); err != nil {
				t.Errorf("the hold: got %v, want nil during its trust window", err)
			}
		})
	}
}

// A proxyHook simulates a proxy that hides a cluster: it rejects HELLO, but forwards the
// MOVED replies of a node whose slot has moved.
type proxyHook struct {
	target   string // the address in the MOVED replies
	limit    int    // how many scripts get MOVED
	injected int
}

func (p *proxyHook) intercept(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
	switch name := strings.ToLower(cmd.Name()); {
	case name == "hello" && len(cmd.Args()) == 1:
		cmd.SetErr(fixture.ErrorReply("ERR unknown command 'HELLO'"))
	case name == "evalsha" && p.injected < p.limit:
		p.injected++
		cmd.SetErr(fixture.ErrorReply("MOVED 7629 " + p.target))
	default:
		return next(ctx, cmd)
	}
	return cmd.Err()
}

// Behind a proxy, MOVED is temporary and does not mean that the client has the wrong
// type. Lock retries after each of three such replies, and succeeds.
func TestMovedIsRetriedBehindAProxy(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		rdb := z.Dial(z.Server.Addr())
		proxy := &proxyHook{target: z.Server.Addr(), limit: 3}
		rdb.AddHook(redistest.Hook{Command: proxy.intercept})
		h := z.MustLock(z.NewClient(rdb, holdfast.WithoutBatching()).RLock("orders"))
		if proxy.injected != proxy.limit {
			t.Errorf("MOVED replies: got %d, want %d", proxy.injected, proxy.limit)
		}
		z.MustUnlock(h)
	})
}

// If the client's address is that of a Sentinel, Lock fails with an error that names the
// right client type.
func TestAPlainClientRejectsASentinelAddress(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t, 1)
	z := &fixture.Env{T: t}
	for name, rdb := range map[string]redis.UniversalClient{
		"a plain client":   z.Dial(sentinel.Addrs()[0]),
		"RESP2":            z.Dial(sentinel.Addrs()[0], func(o *redis.Options) { o.Protocol = 2 }),
		"a wrapped client": &fixture.WrappedClient{UniversalClient: z.Dial(sentinel.Addrs()[0])},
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

// HELLO, which identifies the kind of server, takes a second. A single attempt that gets
// the error reply of a cluster node or a Sentinel still names the client type to use.
func TestTheErrorNamesTheRightClientEvenIfHelloIsSlow(t *testing.T) {
	t.Parallel()
	for reply, advice := range map[fixture.ErrorReply]string{
		"MOVED 7629 127.0.0.1:6379":     "redis.NewClusterClient",
		"ERR unknown command 'evalsha'": "redis.NewFailoverClient",
	} {
		redistest.RunVirtual(t, advice, func(t *testing.T) {
			z := fixture.New(t)
			rdb := z.Dial(z.Server.Addr())
			rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
				switch {
				case cmd.Name() == "evalsha":
					return reply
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
