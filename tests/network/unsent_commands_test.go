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

// A master dies and comes back empty, so its locks are lost. For some seconds the others still say that it has
// failed, and go-redis (since 9.24) sends nothing there. That must not pass for a release which may have been executed:
// Unlock says that the lock was lost, or that nobody could be asked if it lasts longer than Unlock does.
func TestHazardMasterComesBackEmpty(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	z := &fixture.Cluster{Env: &fixture.Env{T: t}, Nodes: redistest.StartCluster(t, 3, 0, "--cluster-node-timeout", "1600")}
	rdb := z.Nodes.Client(t, func(o *redis.ClusterOptions) { o.MaxRedirects = -1 }) // a call looks at the cluster once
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
	redistest.Eventually(t, fixture.Timeout, "the others say that it has failed", func() bool {
		return strings.Contains(peer.Do(z.Ctx(), "CLUSTER", "NODES").String(), "master,fail ")
	})
	z.WantError("Restart", master.Restart(), nil)
	redistest.Eventually(t, fixture.Timeout, "it takes writes again", func() bool { return master.Do(z.Ctx(), "DEL", "{orders}").Err() == nil })
	for range 30 { // whichever node is asked: one that says so is among them soon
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

// A balancer accepts a connection and drops it in the middle of go-redis's greeting, while the server behind it comes back
// empty. A release that was never written is none that may have been executed, so Unlock says that the lock was lost.
func TestHazardUnlockIsNeverWritten(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB) *redistest.Server{
		"single server": func(t testing.TB) *redistest.Server { return redistest.Start(t) },
		"cluster":       redistest.StartClusterNode,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			node := start(t)
			z := &fixture.Env{T: t, Server: node, Proxy: faultproxy.New(t, node.Addr(), 1)}
			const idle = 100 * time.Millisecond // after that go-redis gives a connection up by itself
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
				// A client that has seen a connection close would soon use one to identify the server.
				c := z.NewClient(rdb)
				h := z.MustLock(lockOf(c), holdfast.WithLease(time.Minute))
				z.Exec("FLUSHALL")
				var greetings atomic.Int32
				z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
					if cmd.Name == "HELLO" && greetings.Add(1) == 1 {
						return faultproxy.ResetBefore
					}
					return faultproxy.Pass
				})
				time.Sleep(3 * idle)
				if err := h.Unlock(z.Ctx()); !errors.Is(err, holdfast.ErrLost) || greetings.Load() == 0 {
					t.Errorf("%s: Unlock after %d greetings: got %v, want ErrLost", name, greetings.Load(), err)
				}
				z.WantError("Close", c.Close(), nil)
			}
		})
	}
}
