package permissions

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// optionalRules are the rules that docs/security.md describes as not required, and EXISTS. Only
// other lock types and features need that, and the last release.
var optionalRules = []string{"+exists", "+unsubscribe", "+sunsubscribe", "+ping", "+info", "+pubsub|shardnumsub", "+asking"}

// dialServer connects to a single server as the documented user.
func dialServer(server *redistest.Server) dialFunc {
	return func() redis.UniversalClient {
		return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME"})
	}
}

// dialCluster connects to a cluster as the documented user.
func dialCluster(addrs ...string) dialFunc {
	return func() redis.UniversalClient {
		return redistest.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, Username: "locker", Password: "CHANGE-ME"})
	}
}

// Each ACL in docs/security.md is sufficient for its synchronizer, and removing any rule
// except an optional one makes an operation fail. The base ACLs deny other applications'
// keys and SET. On a cluster of three nodes, release messages wake the waiters of plain
// and fair locks.
func TestTheDocumentedACLsAreSufficientAndMinimal(t *testing.T) {
	t.Parallel()
	redistest.RunVirtual(t, "a single server", func(t *testing.T) {
		server := redistest.Start(t)
		testBaseACL(t, fixture.ServerACL, server, dialServer(server))
	})
	for _, c := range []struct {
		name     string
		addition int
		run      workload
	}{
		{"a fair lock", fixture.FairLockACL, fairLockWorkload},
		{"a read/write lock", fixture.ReadWriteLockACL, withClient(readWriteLockWorkload)},
		{"semaphores", fixture.SemaphoreACL, withClient(semaphoreWorkload)},
		{"a latch", fixture.LatchACL, withClient(latchWorkload)},
		{"OwnerOf", fixture.OwnerOfACL, withClient(ownerOfWorkload)},
	} {
		redistest.RunVirtual(t, c.name, func(t *testing.T) {
			server := redistest.Start(t)
			testAdditionalACL(t, fixture.ServerACL, c.addition, c.run, server, dialServer(server))
		})
	}
	redistest.RunVirtual(t, "a fenced lock", func(t *testing.T) {
		server := redistest.Start(t)
		testAdditionalACL(t, fixture.ServerACL, fixture.FencedLockACL, fencedLockWorkload(server), server, dialServer(server))
	})
	redistest.RunVirtual(t, "a rate limiter", func(t *testing.T) {
		server := redistest.Start(t)
		testAdditionalACL(t, fixture.ServerACL, fixture.RateLimiterACL, rateLimiterWorkload(server), server, dialServer(server))
	})
	redistest.RunVirtual(t, "a rate limiter on a cluster node", func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		node := redistest.StartClusterNode(t)
		testAdditionalACL(t, fixture.ClusterACL, fixture.RateLimiterACL, rateLimiterWorkload(node), node, dialCluster(node.Addr()))
	})
	redistest.RunVirtual(t, "a cluster node", func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		node := redistest.StartClusterNode(t)
		testBaseACL(t, fixture.ClusterACL, node, dialCluster(node.Addr()))
	})
	redistest.RunVirtual(t, "a fair lock on a cluster node", func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		node := redistest.StartClusterNode(t)
		testAdditionalACL(t, fixture.ClusterACL, fixture.FairLockACL, fairLockWorkload, node, dialCluster(node.Addr()))
	})
	t.Run("sufficient on three nodes", func(t *testing.T) {
		redistest.Long(t)
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		t.Parallel()
		z := &fixture.Cluster{Env: &fixture.Env{T: t}, Nodes: redistest.StartCluster(t, 3, 0)}
		dial := dialCluster(z.Nodes.Addrs()...)
		fixture.SetUser(t, z.Nodes.Nodes, fixture.DocumentedACL(t, fixture.ClusterACL))
		z.WantError("a plain lock", plainLockWorkload(z.Ctx(), dial), nil)
		wantWakeUp(z, dial, "plain")
		fixture.SetUser(t, z.Nodes.Nodes, fixture.DocumentedACL(t, fixture.FairLockACL))
		z.WantError("a fair lock", fairLockWorkload(z.Ctx(), dial), nil)
		wantWakeUp(z, dial, "fair")
	})
}

// wantWakeUp fails the test unless a release message wakes a waiter for a lock of the
// given kind. In real time, the workloads cannot distinguish that from a fallback poll.
func wantWakeUp(z *fixture.Cluster, dial dialFunc, kind string) {
	z.Helper()
	open := func(opts ...holdfast.Option) holdfast.Lock {
		rdb := dial()
		z.Cleanup(func() { _ = rdb.Close() })
		return fixture.ExclusiveLocks[kind](z.NewClient(rdb, opts...), "shop:"+kind)
	}
	held, r := z.MustLock(open()), fixture.NewRecorder()
	w := fixture.StartWaiter(z.Ctx(), open(r.Options()...))
	master := z.Nodes.MasterOf("shop:" + kind)
	redistest.Eventually(z, fixture.Timeout, "the waiter is subscribed", func() bool {
		channels, _ := master.Do(z.Ctx(), "PUBSUB", "SHARDCHANNELS", keys.Channel("shop:"+kind)+"*").Slice()
		return len(channels) > 0
	})
	z.WantReleaseWakes(r, kind, w, func() { z.MustUnlock(held) })
}

// testBaseACL checks that a documented ACL is sufficient for plain locks, that exactly
// the optional rules can be removed, and that it denies other keys and commands.
func testBaseACL(t *testing.T, base int, server *redistest.Server, dial dialFunc) {
	rules, servers := fixture.DocumentedACL(t, base), []*redistest.Server{server}
	runWith := func(rules []string) error {
		fixture.SetUser(t, servers, rules)
		ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
		defer cancel()
		return plainLockWorkload(ctx, dial)
	}
	if err := runWith(rules); err != nil {
		t.Fatalf("with the documented ACL: got %v, want success", err)
	}
	for i, rule := range rules {
		if rule[0] != '+' && rule[0] != '~' && !strings.HasPrefix(rule, "&redisson_lock__channel:{") {
			continue // the second channel pattern is for names with braces
		}
		err := runWith(slices.Delete(slices.Clone(rules), i, i+1))
		switch needed := !slices.Contains(optionalRules, rule); {
		case needed && err == nil:
			t.Errorf("without %s: got success, want an error, because the rule is documented as required", rule)
		case !needed && err != nil:
			t.Errorf("without %s: got %v, want success, because the rule is documented as optional", rule, err)
		}
	}
	fixture.SetUser(t, servers, rules)
	rdb := dial()
	defer rdb.Close()
	for op, err := range map[string]error{
		"a key of another application": rdb.Eval(t.Context(), "return redis.call('DEL', KEYS[1])", []string{"other:orders"}).Err(),
		"SET":                          rdb.Set(t.Context(), "shop:orders", "1", 0).Err(),
	} {
		if !redis.HasErrorPrefix(err, "NOPERM") {
			t.Errorf("%s: got %v, want NOPERM", op, err)
		}
	}
}

// testAdditionalACL checks that two documented ACLs together are sufficient for a
// workload, and that every rule of the addition is required. It skips the patterns for
// names with braces, which the workloads do not use.
func testAdditionalACL(t *testing.T, base, addition int, run workload, server *redistest.Server, dial dialFunc) {
	runWith := func(rules []string) error {
		fixture.SetUser(t, []*redistest.Server{server}, slices.Concat(fixture.DocumentedACL(t, base), rules))
		// A workload that failed may have left keys behind.
		if err := server.Do(t.Context(), "FLUSHALL").Err(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
		defer cancel()
		return run(ctx, dial)
	}
	rules := fixture.DocumentedACL(t, addition)
	if err := runWith(rules); err != nil {
		t.Fatalf("with the documented ACL: got %v, want success", err)
	}
	for i, rule := range rules {
		if rule[0] != '+' && !strings.Contains(rule, "{") {
			continue
		}
		if runWith(slices.Delete(slices.Clone(rules), i, i+1)) == nil {
			t.Errorf("without %s: got success, want an error, because the rule is documented as required", rule)
		}
	}
}

// The channel of a name with braces matches the ACL's second channel pattern, so a waiter
// is woken by the release message.
func TestTheDocumentedACLPermitsWakeUpsForNamesWithBraces(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		fixture.SetUser(t, []*redistest.Server{server}, fixture.DocumentedACL(t, fixture.ServerACL))
		rdb := server.Client(t, func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
		c, err := holdfast.New(rdb)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		orders := c.RLock("shop:{42}")
		first, err := orders.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(100*time.Millisecond, func() { _ = first.Unlock(context.Background()) })
		start := time.Now()
		second, err := orders.TryLock(t.Context(), fixture.Timeout, 0)
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("woken after %v, want a wake-up before the fallback poll", took)
		}
		if err := second.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Some servers replay the append-only file with the default user's permissions. The line
// for that user in docs/security.md must reject unauthenticated commands, and yet locks,
// permits and a latch's count must survive a restart.
func TestDocumentedDefaultUserSurvivesARestart(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^user default .*$`).Find(page)
	users := filepath.Join(t.TempDir(), "users.acl")
	if err := os.WriteFile(users, fmt.Appendf(nil, "%s\nuser app on >x ~* &* +@all\n", line), 0o600); err != nil {
		t.Fatal(err)
	}
	server := redistest.Start(t, "--aclfile", users, "--appendonly", "yes", "--appendfsync", "always")
	if err := server.Do(t.Context(), "PING").Err(); !redis.HasErrorPrefix(err, "NOAUTH") {
		t.Fatalf("default user with %q: got %v, want NOAUTH", line, err)
	}
	z := &fixture.Env{T: t}
	login := func(o *redis.Options) { o.Username, o.Password = "app", "x" }
	acquireAll := func(want error) {
		c, one := z.NewClient(server.Client(t, login)), holdfast.WithInitialPermits(1)
		for _, l := range []holdfast.Lock{
			c.RLock("plain"), c.FairLock("fair"), c.FencedLock("fenced"), c.ReadWriteLock("write").WriteLock(),
		} {
			_, err := l.TryLock(z.Ctx(), 0, time.Hour)
			z.WantError(l.Name(), err, want)
		}
		_, err := c.Semaphore("semaphore", one).TryAcquire(z.Ctx(), 1, 0, time.Hour)
		z.WantError("semaphore", err, want)
		_, err = c.PermitSemaphore("permits", one).TryAcquire(z.Ctx(), 1, 0, time.Hour)
		z.WantError("permits", err, want)
		if set, err := c.CountDownLatch("latch").TrySetCount(z.Ctx(), 1); set != (want == nil) || err != nil {
			t.Errorf("TrySetCount: got %v, %v, want %v", set, err, want == nil)
		}
	}

	acquireAll(nil)
	if err := server.Restart(); err != nil {
		t.Fatal(err)
	}
	rdb := server.Client(t, login) // Restart sees only NOAUTH, not LOADING
	redistest.Eventually(t, fixture.Timeout, "the data is loaded", func() bool { return rdb.DBSize(z.Ctx()).Err() == nil })
	acquireAll(holdfast.ErrNotAcquired)
}

// The checklist's ACL has every rule of docs/security.md, and otherwise only the commands that
// go-redis's options need, and optional ones that docs/internals/redis-operators.md explains.
func TestTheCompleteACLCombinesAllDocumentedRules(t *testing.T) {
	t.Parallel()
	want := []string{"+command", "+readonly", "+pubsub|numsub", "+persist", "+hrandfield", "+select", "+client|setname"}
	for n := fixture.ServerACL; n <= fixture.FailoverACL; n++ {
		want = append(want, fixture.DocumentedACL(t, n)...)
	}
	slices.Sort(want)
	if got, want := slices.Sorted(slices.Values(fixture.CompleteACL(t))), slices.Compact(want); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTheCompleteACLAllowsAnotherDatabaseAndAClientName(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		z, server := &fixture.Env{T: t}, redistest.Start(t)
		fixture.SetUser(t, []*redistest.Server{server}, fixture.CompleteACL(t))
		rdb := server.Client(t, func(o *redis.Options) {
			o.Username, o.Password, o.DB, o.ClientName = "locker", "CHANGE-ME", 3, "billing"
		})
		z.WantError("Check", z.NewClient(rdb, withShopPrefix).Check(z.Ctx()), nil)
	})
}

func TestTheMinimalACLCanTellALockDelayFromAHolder(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		fixture.SetUser(t, []*redistest.Server{server}, fixture.DocumentedACL(t, fixture.ServerACL))
		rdb := dialServer(server)()
		t.Cleanup(func() { _ = rdb.Close() })
		lock := fixture.NewClient(t, rdb).RLock("shop:orders")
		for _, result := range []error{context.Canceled, nil} {
			err := lock.Do(t.Context(), func(context.Context) error { return result }, holdfast.WithWait(0))
			fixture.WantError(t, "Do", err, result)
		}
	})
}
