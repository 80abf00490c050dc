package tests

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// wantFailsClosed fails the test unless Lock and Check both report a reason with words.
func (z *hazard) wantFailsClosed(connect func() *holdfast.Client, words ...string) {
	z.Helper()
	c := connect()
	z.wantRefused(c.RLock("orders").Lock, words...)
	z.wantRefused(c.FairLock("orders").Lock, words...)
	var findings holdfast.Findings
	if err := connect().Check(z.ctx()); !errors.As(err, &findings) || !strings.Contains(err.Error(), words[0]) {
		z.Errorf("Check: got %v, want a finding with %q", err, words[0])
	}
}

func TestConfirmationFailsClosedOnAnUnsafeRoute(t *testing.T) {
	t.Parallel()
	redistest.RunVirtual(t, "a sharding proxy", func(t *testing.T) {
		z := newSharded(t, redistest.ShardProxy{})
		z.wantFailsClosed(func() *holdfast.Client { return z.connect(withDelay) }, "proxy")
		z.wantFailsClosed(func() *holdfast.Client { return z.connect(withAck, holdfast.WithoutBatching()) }, "proxy")
	})
	redistest.RunVirtual(t, "a proxy that routes one prefix elsewhere", func(t *testing.T) {
		z := newSharded(t, byKey(func(key string) int { return strings.Count(key, "shop:") }))
		c := z.connect(withDelay)
		_, err := c.RLock("orders").Lock(z.ctx(), singleAttempt)
		z.wantUnavailable("another prefix", err, "recovery delay")
		z.wantRefused(c.RLock("shop:orders").Lock, "proxy")
	})
	t.Run("twemproxy with one server", func(t *testing.T) {
		t.Parallel()
		z := &hazard{T: t}
		rdb := redistest.NewTwemproxyClient(redistest.StartTwemproxy(t, "{}", redistest.Start(t)))
		t.Cleanup(func() { _ = rdb.Close() })
		z.wantRefused(z.newClient(rdb, withAck).RLock("orders").Lock, "proxy")
	})
	redistest.RunVirtual(t, "a key prefix hook on a cluster", func(t *testing.T) {
		z, node := &hazard{T: t}, redistest.StartClusterNode(t)
		z.wantFailsClosed(func() *holdfast.Client {
			rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{node.Addr()}})
			t.Cleanup(func() { _ = rdb.Close() })
			rdb.AddHook(keyPrefix("app:"))
			return z.newClient(rdb, withDelay)
		}, "hook", "WithNameMapper")
	})
	redistest.RunVirtual(t, "a single-node client on a cluster", func(t *testing.T) {
		z := &hazard{T: t, server: redistest.StartClusterNode(t)}
		z.wantFailsClosed(func() *holdfast.Client { return z.direct(withDelay) }, "cluster client")
	})
	t.Run("a single-node client on a larger cluster", func(t *testing.T) {
		redistest.Long(t)
		t.Parallel()
		z := newClustered(t, 2, 0)
		for _, node := range z.cluster.Nodes {
			z.wantRefused(z.connectTo(node, withDelay).RLock("orders").Lock, "cluster client")
		}
	})
	redistest.RunVirtual(t, "a hook that skips pipelines", func(t *testing.T) {
		z := newHazard(t)
		z.wantFailsClosed(func() *holdfast.Client {
			rdb := z.dial(z.server.Addr())
			rdb.AddHook(outsidePipelines{keyPrefix("app:")})
			return z.newClient(rdb, withDelay)
		}, "hook")
	})
	t.Run("no WAIT", func(t *testing.T) {
		t.Parallel()
		z := &hazard{T: t, server: redistest.Start(t, "--rename-command", "WAIT", "")}
		z.wantFailsClosed(func() *holdfast.Client { return z.connectTo(z.server, withAck) }, "WAIT", "unknown command")
		if z.exists("orders") {
			t.Error("got a lock in Redis, want none")
		}
	})
}

// A hook that rewrites all keys alike, and a wrapper, leave a pipeline in one piece.
func TestConfirmationWorksWithAHookAndAWrapperOnOneServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		rdb := z.dial(z.server.Addr())
		rdb.AddHook(keyPrefix("app:"))
		z.client = z.newClient(struct{ redis.UniversalClient }{rdb}, withDelay)
		z.awaitRecovery()
		z.mustLock(z.client.RLock("orders"), singleAttempt)
		if !z.exists("app:orders") || !z.exists("app:"+markerKey) {
			t.Error("got no lock or no marker with the prefix, want both")
		}
	})
}

func TestDocumentedACLForConfirmation(t *testing.T) {
	t.Parallel()
	z := newReplicated(t)
	plain := slices.DeleteFunc(documentedACL(t, 1), func(rule string) bool { return rule == "+info" })
	addition := documentedACL(t, 10)
	connect := func() *holdfast.Client {
		rdb := z.server.Client(t, func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
		return z.newClient(rdb, withAck, withDelay, withPrefix("shop"))
	}
	setUser(t, []*redistest.Server{z.server}, slices.Concat(plain, addition))
	z.settle(connect, z.server)
	z.mustUnlock(z.mustLock(connect().RLock("orders")))
	for i := range addition {
		setUser(t, []*redistest.Server{z.server}, slices.Concat(plain, addition[:i], addition[i+1:]))
		z.wantFailsClosed(connect, "WithRecoveryDelay or WithReplicaAcks requires")
	}

	setUser(t, []*redistest.Server{z.server}, slices.Concat(plain, addition, []string{"resetkeys", "~shop:orders*", "~shop:holdfast-check*"}))
	z.wantFailsClosed(connect, `"shop:holdfast_recovery"`, "NOPERM")
}
