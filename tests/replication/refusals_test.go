package replication

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantFailsClosed fails the test unless Lock and Check both report a reason with words.
func wantFailsClosed(z *fixture.Env, connect func() *holdfast.Client, words ...string) {
	z.Helper()
	c := connect()
	wantRefused(z, c.RLock("orders").Lock, words...)
	wantRefused(z, c.FairLock("orders").Lock, words...)
	var findings holdfast.Findings
	if err := connect().Check(z.Ctx()); !errors.As(err, &findings) || !strings.Contains(err.Error(), words[0]) {
		z.Errorf("Check: got %v, want a finding with %q", err, words[0])
	}
}

// A confirmation is valid only if it reaches the server that has the lock. Where a proxy,
// a hook, the client type or a missing command prevents that, acquires fail permanently
// and name the cause.
func TestConfirmationFailsClosedOnAnUnsafeRoute(t *testing.T) {
	t.Parallel()
	redistest.RunVirtual(t, "a sharding proxy", func(t *testing.T) {
		z := fixture.NewSharded(t, redistest.ShardProxy{})
		wantFailsClosed(z.Env, func() *holdfast.Client { return z.Connect(fixture.WithDelay) }, "proxy")
		wantFailsClosed(z.Env, func() *holdfast.Client { return z.Connect(fixture.WithAck, holdfast.WithoutBatching()) }, "proxy")
	})
	redistest.RunVirtual(t, "a proxy that routes one prefix elsewhere", func(t *testing.T) {
		z := fixture.NewSharded(t, fixture.ByKey(func(key string) int { return strings.Count(key, "shop:") }))
		c := z.Connect(fixture.WithDelay)
		_, err := c.RLock("orders").Lock(z.Ctx(), fixture.SingleAttempt)
		wantUnavailable(z.Env, "another prefix", err, "recovery delay")
		wantRefused(z.Env, c.RLock("shop:orders").Lock, "proxy")
	})
	t.Run("twemproxy with one server", func(t *testing.T) {
		t.Parallel()
		z := &fixture.Env{T: t}
		rdb := redistest.NewTwemproxyClient(redistest.StartTwemproxy(t, "{}", redistest.Start(t)))
		t.Cleanup(func() { _ = rdb.Close() })
		wantRefused(z, z.NewClient(rdb, fixture.WithAck).RLock("orders").Lock, "proxy")
	})
	redistest.RunVirtual(t, "a key prefix hook on a cluster", func(t *testing.T) {
		z, node := &fixture.Env{T: t}, redistest.StartClusterNode(t)
		wantFailsClosed(z, func() *holdfast.Client {
			rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{node.Addr()}})
			t.Cleanup(func() { _ = rdb.Close() })
			rdb.AddHook(fixture.KeyPrefix("app:"))
			return z.NewClient(rdb, fixture.WithDelay)
		}, "hook", "WithNameMapper")
	})
	redistest.RunVirtual(t, "a single-node client on a cluster", func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
		wantFailsClosed(z, func() *holdfast.Client { return z.DirectClient(fixture.WithDelay) }, "cluster client")
	})
	t.Run("a single-node client on a larger cluster", func(t *testing.T) {
		t.Parallel()
		z := fixture.NewCluster(t, 2, 0)
		for _, node := range z.Nodes.Nodes {
			wantRefused(z.Env, z.ConnectTo(node, fixture.WithDelay).RLock("orders").Lock, "cluster client")
		}
	})
	redistest.RunVirtual(t, "a hook that skips pipelines", func(t *testing.T) {
		z := fixture.New(t)
		wantFailsClosed(z, func() *holdfast.Client {
			rdb := z.Dial(z.Server.Addr())
			rdb.AddHook(redistest.Hook{Command: fixture.KeyPrefix("app:").Command})
			return z.NewClient(rdb, fixture.WithDelay)
		}, "hook")
	})
	t.Run("no WAIT", func(t *testing.T) {
		t.Parallel()
		z := &fixture.Env{T: t, Server: redistest.Start(t, "--rename-command", "WAIT", "")}
		wantFailsClosed(z, func() *holdfast.Client { return z.ConnectTo(z.Server, fixture.WithAck) }, "WAIT", "unknown command")
		if z.Exists("orders") {
			t.Error("got a lock in Redis, want none")
		}
	})
}

// Neither a wrapper nor a hook that prefixes all keys can separate an acquire from its
// confirmation on a single server, so both are accepted.
func TestConfirmationWorksWithAHookAndAWrapperOnOneServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		rdb := z.Dial(z.Server.Addr())
		rdb.AddHook(fixture.KeyPrefix("app:"))
		z.Client = z.NewClient(struct{ redis.UniversalClient }{rdb}, fixture.WithDelay)
		awaitRecovery(z)
		z.MustLock(z.Client.RLock("orders"), fixture.SingleAttempt)
		if !z.Exists("app:orders") || !z.Exists("app:"+fixture.MarkerKey) {
			t.Error("got no lock or no marker with the prefix, want both")
		}
	})
}

// The rules that docs/security.md adds for the failover options are sufficient. Without
// any one of them, or without access to the marker's key, acquires fail and name the
// cause.
func TestTheDocumentedACLForConfirmationIsSufficientAndMinimal(t *testing.T) {
	t.Parallel()
	z := fixture.NewReplicated(t)
	plain := slices.DeleteFunc(fixture.DocumentedACL(t, fixture.ServerACL), func(rule string) bool { return rule == "+info" })
	addition := fixture.DocumentedACL(t, fixture.FailoverACL)
	connect := func() *holdfast.Client {
		rdb := z.Server.Client(t, func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
		return z.NewClient(rdb, fixture.WithAck, fixture.WithDelay, withPrefix("shop"))
	}
	fixture.SetUser(t, []*redistest.Server{z.Server}, slices.Concat(plain, addition))
	skipRecoveryDelay(z.Env, connect, z.Server)
	z.MustUnlock(z.MustLock(connect().RLock("orders")))
	for i := range addition {
		fixture.SetUser(t, []*redistest.Server{z.Server}, slices.Concat(plain, addition[:i], addition[i+1:]))
		wantFailsClosed(z.Env, connect, "WithRecoveryDelay or WithReplicaAcks requires")
	}

	fixture.SetUser(t, []*redistest.Server{z.Server}, slices.Concat(plain, addition, []string{"resetkeys", "~shop:orders*", "~shop:holdfast-check*"}))
	wantFailsClosed(z.Env, connect, `"shop:holdfast_recovery"`, "NOPERM")
}
