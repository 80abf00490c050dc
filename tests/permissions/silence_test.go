package permissions

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// A client may try an optional command once. If it kept trying, it would flood ACL LOG, and
// in the case of COMMAND also go-redis's log, while go-redis blocks other calls.
func TestRedisRefusesADocumentedUserNothingRepeatedly(t *testing.T) {
	redistest.QuickRows(t, "the_minimal_ACL|the_complete_ACL")
	t.Parallel()
	acl := func(numbers ...int) (rules []string) {
		for _, n := range numbers {
			rules = append(rules, fixture.DocumentedACL(t, n)...)
		}
		return rules
	}
	everyType := acl(fixture.ClusterACL, fixture.FairLockACL, fixture.FencedLockACL, fixture.ReadWriteLockACL,
		fixture.SemaphoreACL, fixture.LatchACL, fixture.RateLimiterACL)
	for _, row := range []struct {
		name  string
		rules []string
		use   func(*busyService)
		dial  func(*redistest.Server) redis.UniversalClient
	}{
		{"the minimal ACL", acl(fixture.ClusterACL), (*busyService).usePlainLocks, dialClusterNode},
		{"the minimal ACL and a wrapped client", acl(fixture.ClusterACL), (*busyService).usePlainLocks,
			func(node *redistest.Server) redis.UniversalClient {
				return struct{ redis.UniversalClient }{dialClusterNode(node)}
			}},
		{"the minimal ACL on a single server", acl(fixture.ServerACL), (*busyService).usePlainLocks, nil},
		{"the rules of every type", everyType, (*busyService).useEveryType, dialClusterNode},
		{"the complete ACL", fixture.CompleteACL(t), (*busyService).useEverything, dialClusterNode},
		{"the complete ACL and reads from replicas", fixture.CompleteACL(t), (*busyService).useEverything, dialReplicaReader},
		{"the complete ACL on a single server", fixture.CompleteACL(t), (*busyService).useEverything, nil},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			redistest.NeedRedis(t, 7, 0, "no sharded channels")
			start, dial := redistest.StartClusterNode, row.dial
			if dial == nil {
				start = func(t testing.TB) *redistest.Server { return redistest.Start(t) }
				dial = func(server *redistest.Server) redis.UniversalClient { return dialServer(server)() }
			}
			server := start(t)
			fixture.SetUser(t, []*redistest.Server{server}, row.rules)
			s := &busyService{Env: &fixture.Env{T: t}}
			for i := range s.clients {
				rdb := dial(server)
				t.Cleanup(func() { _ = rdb.Close() })
				s.clients[i] = s.NewClient(rdb, fixture.NewRecorder().Options(withShopPrefix)...)
			}
			wantNoRepeatedRefusal(t, server, func() { row.use(s) })
		})
	}
}

func TestRedisRefusesTheDocumentedObserverNothingRepeatedly(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		z, node := &fixture.Env{T: t}, redistest.StartClusterNode(t)
		fixture.SetUser(t, []*redistest.Server{node}, clusterObserverACL(t))
		rdb := dialClusterNode(node)
		t.Cleanup(func() { _ = rdb.Close() })
		observed := z.NewClient(rdb).RLock("shop:orders")
		orders := z.NewClient(node.Client(t)).RLock("shop:orders", holdfast.WithValue("value"))
		wantNoRepeatedRefusal(t, node, func() {
			h := z.MustLock(orders)
			defer z.MustUnlock(h)
			o := locktest.Observe(t, observed)
			defer o.Stop()
			o.Want(locktest.Promptly, h, "value")
			time.Sleep(time.Minute)
		})
	})
}

func dialClusterNode(node *redistest.Server) redis.UniversalClient { return dialCluster(node.Addr())() }

func dialReplicaReader(node *redistest.Server) redis.UniversalClient {
	return redistest.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{node.Addr()}, Username: "locker", Password: "CHANGE-ME", RouteRandomly: true})
}

// wantNoRepeatedRefusal calls use twice. Redis must never refuse COMMAND, and nothing at all
// the second time.
func wantNoRepeatedRefusal(t *testing.T, server *redistest.Server, use func()) {
	t.Helper()
	use()
	if n := takeRefusals(t, server)["command"]; n > 0 {
		t.Errorf("got %d refusals of COMMAND, want none", n)
	}
	use()
	if refusals := takeRefusals(t, server); len(refusals) > 0 {
		t.Errorf("in the second round: got the refusals %v, want none", refusals)
	}
}

// takeRefusals empties ACL LOG, and returns how often it had each command, key or channel. It
// omits the CLIENT subcommands that go-redis sends on each new connection.
func takeRefusals(t *testing.T, server *redistest.Server) map[string]int64 {
	t.Helper()
	rdb := server.Client(t)
	entries, err := rdb.ACLLog(t.Context(), 128).Result()
	if err != nil {
		t.Fatal(err)
	}
	if err := rdb.ACLLogReset(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	refusals := map[string]int64{}
	for _, entry := range entries {
		refusals[entry.Object] += entry.Count
	}
	maps.DeleteFunc(refusals, func(object string, _ int64) bool { return strings.HasPrefix(object, "client|") })
	return refusals
}

// A busyService has two traced clients, which compete for the same names.
type busyService struct {
	*fixture.Env
	clients [2]*holdfast.Client
}

// compete makes three calls of do in each client concurrently. Their work is slow enough for
// the clients to publish their holds, and for spans to look up the holder.
func (s *busyService) compete(do func(c *holdfast.Client, work func(context.Context) error) error) {
	s.Helper()
	var calls sync.WaitGroup
	for _, c := range slices.Repeat(s.clients[:], 3) {
		calls.Go(func() {
			if err := do(c, func(context.Context) error { time.Sleep(2 * time.Second); return nil }); err != nil {
				s.Error(err)
			}
		})
	}
	calls.Wait()
}

// usePlainLocks competes for a single, a nested and a multi lock, and force-unlocks a hold
// that has been renewed.
func (s *busyService) usePlainLocks() {
	s.compete(func(c *holdfast.Client, work func(context.Context) error) error {
		return c.RLock("orders").Do(s.Ctx(), work)
	})
	s.compete(func(c *holdfast.Client, work func(context.Context) error) error {
		return c.RLock("customer:"+rand.Text()).Do(s.Ctx(), func(ctx context.Context) error {
			return c.RLock("orders").Do(ctx, work)
		})
	})
	s.compete(func(c *holdfast.Client, work func(context.Context) error) error {
		return c.MultiLock(c.RLock("a"), c.RLock("b")).Do(s.Ctx(), work)
	})
	h := s.MustLock(s.clients[0].RLock("orders"))
	time.Sleep(15 * time.Second)
	if _, err := s.clients[1].RLock("orders").ForceUnlock(s.Ctx()); err != nil {
		s.Fatal(err)
	}
	<-h.Done()
}

// useEveryType also competes for every other type.
func (s *busyService) useEveryType() {
	s.usePlainLocks()
	s.compete(func(c *holdfast.Client, work func(context.Context) error) error {
		prices, one := c.ReadWriteLock("prices"), holdfast.WithInitialPermits(1)
		for _, l := range []holdfast.Lock{c.FairLock("tickets"), c.FencedLock("account"), prices.ReadLock(), prices.WriteLock()} {
			if err := l.Do(s.Ctx(), work); err != nil {
				return err
			}
		}
		for _, p := range []fixture.Pool{c.Semaphore("gpus", one), c.PermitSemaphore("licenses", one)} {
			if err := p.Do(s.Ctx(), 1, work); err != nil {
				return err
			}
		}
		return c.RateLimiter("payments", 1, time.Second).Acquire(s.Ctx(), 1)
	})
	for _, name := range []string{"run", "run:{42}"} { // on a cluster, their channels differ
		if _, err := s.clients[0].CountDownLatch(name).TrySetCount(s.Ctx(), 6); err != nil {
			s.Fatal(err)
		}
		s.compete(func(c *holdfast.Client, _ func(context.Context) error) error {
			if err := c.CountDownLatch(name).CountDown(s.Ctx()); err != nil {
				return err
			}
			return c.CountDownLatch(name).Wait(s.Ctx())
		})
	}
}

// useEverything also reads a holder's value, and calls Check.
func (s *busyService) useEverything() {
	s.useEveryType()
	h := s.MustLock(s.clients[0].RLock("leader", holdfast.WithValue("value")))
	defer s.MustUnlock(h)
	if _, err := holdfast.HolderOf(s.Ctx(), s.clients[1].RLock("leader")); err != nil {
		s.Error(err)
	}
	if err := s.clients[1].Check(s.Ctx()); err != nil {
		s.Error(err)
	}
}
