package deployments

import (
	"context"
	"crypto/rand"
	"os"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// The suites of package locktest run for each lock type, and for semaphores, latches and
// rate limiters, in each deployment of docs/deployments.md. The queue scenarios also run
// with and without the queue's ACL rule. The test takes minutes, so it has its own make
// target.
func TestEveryLockTypeConformsInEveryDeployment(t *testing.T) {
	if os.Getenv("HOLDFAST_DEPLOYMENTS") == "" {
		t.Skip("slow: runs in make test-deployments")
	}
	t.Parallel()
	for _, backend := range deployments {
		t.Run(backend.Name, func(t *testing.T) {
			t.Parallel()
			for _, kind := range []locktest.Kind{fixture.PlainKind, fixture.FairKind, fixture.FencedKind, fixture.WriteKind, fixture.ReadKind, fixture.MultiKind, fixture.QuorumKind} {
				t.Run(kind.Name, func(t *testing.T) {
					t.Parallel()
					locktest.Run(t, kind, backend)
				})
			}
			t.Run("shared", func(t *testing.T) {
				t.Parallel()
				locktest.RunShared(t, backend)
			})
		})
	}
	// The ACL rule for semaphores includes the queue's commands, so the queue's own rule
	// is tested with users that lack it.
	for _, backend := range []locktest.Backend{
		withACL("ACL for locks and their queues", fixture.ServerACL, fixture.ReadWriteLockACL, fixture.AdvisoryQueueACL),
		withACL("ACL for locks without queues", fixture.ServerACL, fixture.ReadWriteLockACL),
	} {
		t.Run(backend.Name, func(t *testing.T) {
			t.Parallel()
			locktest.RunLockQueues(t, backend)
		})
	}
}

var deployments = []locktest.Backend{
	twemproxy, // first, because it runs in real time and takes longest
	fixture.KeyPrefixBackend,
	fixture.ProxyBackend,
	restoring,
	{
		Name: "name mapper, RESP2 and database 3", Virtual: true, NamePrefix: "shop:",
		Start: func(t *testing.T) func() redis.UniversalClient {
			return fixture.Dialer(redis.Options{Addr: redistest.Start(t).Addr(), Protocol: 2, DB: 3})
		},
	},
	withACL("minimal ACL", fixture.ServerACL, fixture.FairLockACL, fixture.FencedLockACL, fixture.ReadWriteLockACL,
		fixture.SemaphoreACL, fixture.LatchACL, fixture.RateLimiterACL, fixture.OwnerOfACL, fixture.AdvisoryQueueACL),
}

// withACL returns a backend whose user has the documented rules with the given numbers.
func withACL(name string, numbers ...int) locktest.Backend {
	return locktest.Backend{
		Name: name, Virtual: true, NamePrefix: "shop:", NoQueue: !slices.Contains(numbers, fixture.AdvisoryQueueACL),
		Start: func(t *testing.T) func() redis.UniversalClient {
			server := redistest.Start(t)
			var rules []string
			for _, n := range numbers {
				rules = append(rules, fixture.DocumentedACL(t, n)...)
			}
			fixture.SetUser(t, []*redistest.Server{server}, rules)
			return fixture.Dialer(redis.Options{Addr: server.Addr()})
		},
		Connect: func(admin redis.UniversalClient) redis.UniversalClient {
			return fixture.Dialer(redis.Options{Addr: admin.(*redis.Client).Options().Addr, Username: "locker", Password: "CHANGE-ME"})()
		},
	}
}

var twemproxy = locktest.Backend{
	Name: "twemproxy", Sharded: true, NoPubSub: true,
	Start: func(t *testing.T) func() redis.UniversalClient {
		addr := redistest.StartTwemproxy(t, "{}", redistest.Start(t), redistest.Start(t))
		return func() redis.UniversalClient { return redistest.NewTwemproxyClient(addr) }
	},
}

// restoring is a backend whose clients have already switched to acquiring free plain
// locks with RESTORE.
var restoring = locktest.Backend{
	Name: "RESTORE", Virtual: true,
	Start: func(t *testing.T) func() redis.UniversalClient {
		redistest.NeedRedis(t, 7, 0, "older versions acquire only by script")
		return fixture.RedisBackend.Start(t)
	},
	Prepare: func(t *testing.T, c *holdfast.Client, rdb redis.UniversalClient) {
		var restored atomic.Bool
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			restored.Store(restored.Load() || cmd.Name() == "restore")
			return nil
		}))
		z, name := &fixture.Env{T: t}, rand.Text()
		z.StartRestoring(c, name)
		restored.Store(false)
		z.MustUnlock(z.MustLock(c.RLock(name)))
		if !restored.Load() {
			t.Fatal("got an acquire by script, want RESTORE")
		}
	},
}
