package network

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A master restarts without its locks. For some seconds the other nodes still mark it as
// failed, and go-redis (since 9.24) sends nothing to it. Such a release cannot have been
// executed, so Unlock must not succeed: it returns ErrLost, or ErrUnavailable if the
// master stays marked for too long.
func TestUnlockFailsAfterAClusterMasterRestartsEmpty(t *testing.T) {
	t.Parallel()
	z := &fixture.Cluster{Env: &fixture.Env{T: t}, Nodes: redistest.StartCluster(t, 3, 0, "--cluster-node-timeout", "1600")}
	rdb := z.Nodes.Client(t, func(o *redis.ClusterOptions) { o.MaxRedirects = -1 }) // go-redis does not retry
	z.Client = z.NewClient(rdb)
	var holds []holdfast.Hold
	for i := range 12 {
		holds = append(holds, z.MustLock(z.Client.RLock(fmt.Sprintf("{orders}:%d", i)), holdfast.WithLease(time.Minute)))
	}
	master := z.Nodes.MasterOf("{orders}")
	peer := z.Nodes.Nodes[0]
	if peer == master {
		peer = z.Nodes.Nodes[1]
	}
	master.Kill()
	redistest.Eventually(t, fixture.Timeout, "another node has marked the master as failed", func() bool {
		return strings.Contains(peer.Do(z.Ctx(), "CLUSTER", "NODES").String(), "master,fail ")
	})
	z.WantError("Restart", master.Restart(), nil)
	redistest.Eventually(t, fixture.Timeout, "the master accepts writes again", func() bool { return master.Do(z.Ctx(), "DEL", "{orders}").Err() == nil })
	for range 30 { // reloads the slots from random nodes, until one reports the failure
		_ = rdb.ForEachMaster(z.Ctx(), func(context.Context, *redis.Client) error { return nil })
		if _, err := rdb.MasterForKey(z.Ctx(), "{orders}"); err != nil {
			t.Log("go-redis sends nothing: ", err)
			break
		}
	}
	for _, h := range holds {
		if err := h.Unlock(z.Ctx()); !errors.Is(err, holdfast.ErrLost) && !errors.Is(err, holdfast.ErrUnavailable) {
			t.Errorf("Unlock: got %v, want ErrLost or ErrUnavailable", err)
		}
	}
}

// Redis loses its data, and a load balancer resets the next connection during the
// handshake. The first send of the release was never written, so it cannot explain the
// missing lock, and Unlock returns ErrLost.
func TestUnlockReportsALossIfItsFirstSendWasNeverWritten(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB) *redistest.Server{
		"single server": func(t testing.TB) *redistest.Server { return redistest.Start(t) },
		"cluster":       redistest.StartClusterNode,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			node := start(t)
			z := &fixture.Env{T: t, Server: node, Proxy: faultproxy.New(t, node.Addr(), 1)}
			const idle = 100 * time.Millisecond // go-redis discards connections that are idle for longer
			var rdb redis.UniversalClient = z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ConnMaxIdleTime = idle })
			if name == "cluster" {
				rdb = z.ClusterClientBehindProxy(func(o *redis.ClusterOptions) { o.ConnMaxIdleTime = idle })
			}
			for name, lockOf := range map[string]func(*holdfast.Client) holdfast.Lock{
				"plain": func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") },
				"fair":  func(c *holdfast.Client) holdfast.Lock { return c.FairLock("fair") },
				"several keys": func(c *holdfast.Client) holdfast.Lock {
					return c.MultiLock(c.RLock("a"), c.RLock("b"), c.FairLock("c"))
				},
			} {
				// A client that has seen a connection close would soon use one to
				// identify the server.
				c := z.NewClient(rdb)
				h := z.MustLock(lockOf(c), holdfast.WithLease(time.Minute))
				z.Exec("FLUSHALL")
				var handshakes atomic.Int32
				z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
					if cmd.Name == "HELLO" && handshakes.Add(1) == 1 {
						return faultproxy.ResetBefore
					}
					return faultproxy.Pass
				})
				time.Sleep(3 * idle)
				if err := h.Unlock(z.Ctx()); !errors.Is(err, holdfast.ErrLost) || handshakes.Load() == 0 {
					t.Errorf("%s: Unlock after %d handshakes: got %v, want ErrLost", name, handshakes.Load(), err)
				}
				z.WantError("Close", c.Close(), nil)
			}
		})
	}
}
