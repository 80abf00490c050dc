package script

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestMain(m *testing.M) {
	redistest.SetDefaultParallelism(8)
	goleak.VerifyTestMain(m)
}

// The scripts that most tests use. add replies with the number of its executions on the
// key, which exposes a duplicate, and with its argument.
var (
	add      = New("test.add", "return {redis.call('INCR', KEYS[1]), ARGV[1]}")
	size     = New("test.size", "return {redis.call('HLEN', KEYS[1])}")
	luaError = New("test.lua_error", "local nothing = nil\nreturn nothing.field")
	set      = New("test.set", "redis.call('SET', KEYS[1], ARGV[1])\nreturn {1}")

	program = NewProgram(add, size, luaError, set, release, releaseBatch, acquire, acquireAtomic)
)

// newSender returns a batching Sender for program, and closes it after the test.
func newSender(t *testing.T, rdb redis.UniversalClient) *Sender {
	s := newBatchingSender(rdb, program)
	t.Cleanup(s.Close)
	return s
}

// newBatchingSender returns a sender that already has evidence of a single server.
func newBatchingSender(rdb redis.UniversalClient, program *Program) *Sender {
	s := NewSender(rdb, program)
	e := &evidence{at: time.Now(), samples: map[string]string{}}
	for i := range maxPrefixes {
		e = e.with([]string{strings.Repeat(":", i)})
	}
	s.Topology.evidence.Store(e)
	s.Topology.hooks.Store(pipelinesSafe)
	return s
}

func op(script *Script, key string, args ...any) Op {
	return Op{Script: script, Keys: []string{key}, Args: args}
}

// onEachServer runs a test against miniredis, a real server and a cluster.
func onEachServer(t *testing.T, test func(t *testing.T, rdb redis.UniversalClient)) {
	// With the race detector, miniredis can take longer than the read timeout in real time.
	redistest.RunVirtual(t, "miniredis", func(t *testing.T) { test(t, redistest.StartMiniredis(t).Client(t)) })
	t.Run("redis", func(t *testing.T) { test(t, redistest.Start(t).Client(t)) })
	t.Run("cluster", func(t *testing.T) { test(t, redistest.StartCluster(t, 3, 0).Client(t)) })
}

// awaitReplies returns the replies to a call. Its timeout only catches a hang.
func awaitReplies(t *testing.T, c *Call) []Reply {
	t.Helper()
	select {
	case <-c.Done:
		return c.Replies
	case <-time.After(20 * time.Second):
		t.Fatal("the call: got no reply within 20s, want one")
		return nil
	}
}

// flushScripts empties the script cache of every server behind rdb.
func flushScripts(t *testing.T, rdb redis.UniversalClient) {
	t.Helper()
	flushOne := func(ctx context.Context, node *redis.Client) error { return node.ScriptFlush(ctx).Err() }
	var err error
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		err = cluster.ForEachMaster(t.Context(), flushOne)
	} else {
		err = rdb.ScriptFlush(t.Context()).Err()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// startProxiedServer starts a real server behind a fault proxy. The returned client uses
// the proxy, has a read timeout of 200 ms, and lets go-redis retry.
func startProxiedServer(t *testing.T, configure ...func(*redis.Options)) (*faultproxy.Proxy, *redistest.Server, *redis.Client) {
	server := redistest.Start(t)
	proxy := faultproxy.New(t, server.Addr(), 1)
	options := &redis.Options{Addr: proxy.Addr(), MaxRetries: 3, ReadTimeout: 200 * time.Millisecond}
	for _, change := range configure {
		change(options)
	}
	rdb := redistest.NewClient(options)
	t.Cleanup(func() { _ = rdb.Close() })
	return proxy, server, rdb
}

// twoKeysOn returns two keys on node, which start with first and are in different slots.
func twoKeysOn(cluster *redistest.Cluster, node *redistest.Server, first string) (found []string) {
	for key := first; len(found) < 2; key += "x" {
		if cluster.MasterOf(key) == node {
			found = append(found, key)
		}
	}
	return found
}

// plainClientOfCluster returns a plain client of a cluster with one node. Like a proxy,
// that node looks like a single server until it replies CROSSSLOT.
func plainClientOfCluster(t *testing.T) *redis.Client {
	return redistest.StartCluster(t, 1, 0).Nodes[0].Client(t)
}
