package network

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A staticCluster makes standalone servers look like a cluster, because real nodes do not work
// in virtual time. Its clients' connections turn CLUSTER SLOTS into a script that returns the
// slot map. The tag {b} is in the first shard, and {a} in the second.
type staticCluster struct {
	*fixture.Env
	shards  atomic.Pointer[[2][]*redistest.Server] // each begins with its master
	queries atomic.Int64                           // how often the slot map was requested
	failed  atomic.Pointer[redistest.Server]       // if set, CLUSTER SHARDS works and reports it

	seed        *redistest.Server // the node that clients know at first
	readTimeout time.Duration
	// noPolicies is for concurrent first commands. go-redis loads its routing policies under a
	// mutex, and virtual time stands still while others wait for that.
	noPolicies bool
}

// staticPoolSize suffices for thousands of calls that are not batched, because go-redis cannot
// wait for a connection in virtual time.
const staticPoolSize = 8192

func newStaticCluster(t *testing.T) *staticCluster {
	c := &staticCluster{Env: &fixture.Env{T: t}}
	c.shards.Store(&[2][]*redistest.Server{
		{redistest.Start(t), redistest.Start(t)}, {redistest.Start(t), redistest.Start(t)},
	})
	c.seed = c.shards.Load()[1][0]
	return c
}

// dial returns a cluster client with go-redis's default timeouts, unless c.readTimeout is set.
func (c *staticCluster) dial() *redis.ClusterClient {
	rdb := redistest.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{c.seed.Addr()}, ReadTimeout: c.readTimeout, DisableRoutingPolicies: c.noPolicies,
		PoolSize: staticPoolSize,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := simnet.Dial(ctx, network, addr)
			return staticConn{conn, c}, err
		},
	})
	c.Cleanup(func() { _ = rdb.Close() })
	return rdb
}

// dialWithOwnSlotMap returns a cluster client that treats the masters as standalone servers.
func (c *staticCluster) dialWithOwnSlotMap() *redis.ClusterClient {
	rdb := redistest.NewClusterClient(&redis.ClusterOptions{
		DisableRoutingPolicies: c.noPolicies,
		ClusterSlots: func(context.Context) (slots []redis.ClusterSlot, _ error) {
			c.queries.Add(1)
			for i, shard := range c.shards.Load() {
				slots = append(slots, redis.ClusterSlot{
					Start: i * keys.Slots / 2, End: (i+1)*keys.Slots/2 - 1, Nodes: []redis.ClusterNode{{Addr: shard[0].Addr()}},
				})
			}
			return slots, nil
		},
		PoolSize: staticPoolSize,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(addr) // go-redis drops a loopback host
			return simnet.Dial(ctx, network, "127.0.0.1:"+port)
		},
	})
	c.Cleanup(func() { _ = rdb.Close() })
	return rdb
}

type staticConn struct {
	net.Conn
	cluster *staticCluster
}

func (c staticConn) Write(request []byte) (int, error) {
	var reply string
	switch {
	case string(request) == "*2\r\n$7\r\ncluster\r\n$5\r\nslots\r\n":
		reply = c.cluster.slotsInLua()
	case string(request) == "*2\r\n$7\r\ncluster\r\n$6\r\nshards\r\n" && c.cluster.failed.Load() != nil:
		reply = c.cluster.shardsInLua()
	default:
		return c.Conn.Write(request)
	}
	c.cluster.queries.Add(1)
	source := "return {" + reply + "}"
	_, err := fmt.Fprintf(c.Conn, "*3\r\n$4\r\neval\r\n$%d\r\n%s\r\n$1\r\n0\r\n", len(source), source)
	return len(request), err
}

// slotsInLua returns the elements of the reply to CLUSTER SLOTS.
func (c *staticCluster) slotsInLua() (source string) {
	for i, shard := range c.shards.Load() {
		source += fmt.Sprintf("{%d, %d", i*keys.Slots/2, (i+1)*keys.Slots/2-1)
		for _, node := range shard {
			host, port, _ := strings.Cut(node.Addr(), ":")
			source += fmt.Sprintf(", {%q, %s, %[2]q}", host, port)
		}
		source += "},"
	}
	return source
}

// shardsInLua returns the elements of the reply to CLUSTER SHARDS, without the replicas.
func (c *staticCluster) shardsInLua() (source string) {
	for i, shard := range c.shards.Load() {
		host, port, _ := strings.Cut(shard[0].Addr(), ":")
		health := "online"
		if shard[0] == c.failed.Load() {
			health = "fail"
		}
		source += fmt.Sprintf(
			"{'slots', {%d, %d}, 'nodes', {{'id', %[4]q, 'endpoint', %[3]q, 'port', %[4]s, 'role', 'master', 'health', %q}}},",
			i*keys.Slots/2, (i+1)*keys.Slots/2-1, host, port, health)
	}
	return source
}

// clusterClients are the ways in which an application passes its cluster client.
var clusterClients = map[string]func(z *fixture.Env, rdb *redis.ClusterClient) redis.UniversalClient{
	"new": func(_ *fixture.Env, rdb *redis.ClusterClient) redis.UniversalClient { return rdb },
	"wrapped": func(_ *fixture.Env, rdb *redis.ClusterClient) redis.UniversalClient {
		return fixture.WrappedClient{UniversalClient: rdb}
	},
	"used before": func(z *fixture.Env, rdb *redis.ClusterClient) redis.UniversalClient {
		z.WantError("PING", rdb.Ping(z.Ctx()).Err(), nil)
		return rdb
	},
}
