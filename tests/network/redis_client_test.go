package network

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Datadog's hook splits the text of a command at its first space, and panics if there is none.
func TestTheTextOfEveryCommandHasASpace(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var seen sync.Map
		rdb := z.Dial(z.Proxy.Addr())
		rdb.AddHook(fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			if seen.Store(cmd.Name(), true); !strings.Contains(cmd.String(), " ") {
				t.Errorf("got the command %q, want a space in it", cmd.String())
			}
			return nil
		}))
		client := z.NewClient(rdb)
		z.WantError("Check", client.Check(z.Ctx()), nil)
		z.MustLock(client.RLock("orders"))
		time.Sleep(2 * time.Second) // so that ForceUnlock verifies its connection
		_, err := client.RLock("orders").ForceUnlock(z.Ctx())
		z.WantError("ForceUnlock", err, nil)

		z.Exec("ACL", "SETUSER", "default", "-time") // so that Check tries each command
		client.FairLock("orders")
		if client.Check(z.Ctx()) == nil {
			t.Error("Check without TIME: got no error, want one")
		}
		for _, name := range []string{"hello", "ping", "time"} {
			if _, ok := seen.Load(name); !ok {
				t.Errorf("got no %s, want the test to cover it", name)
			}
		}
	})
}

// A firewall drops all idle connections, ten of which are in go-redis's pool for pipelines. A
// burst of calls needs a pipeline, because its locks are in different slots.
func TestLocksAreAcquiredAfterThePoolForPipelinesHasDied(t *testing.T) {
	t.Parallel()
	for name, pass := range clusterClients {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.NewOn(t, redistest.StartClusterNode(t))
			rdb := z.ClusterClientBehindProxy(func(o *redis.ClusterOptions) {
				o.ReadTimeout, o.PipelinePoolSize = 0, 100
				o.PipelineReadBufferSize = 128 << 10 // enables the pool in 9.22
			}).(*redis.ClusterClient)
			client := z.NewClient(pass(z, rdb))
			burst := func(round int) {
				var wg sync.WaitGroup
				for i := range 20 {
					wg.Go(func() {
						h, err := client.RLock(fmt.Sprint("orders:", round, i)).TryLock(t.Context(), 1500*time.Millisecond, 0)
						if err == nil {
							err = h.Unlock(t.Context())
						}
						if err != nil {
							t.Errorf("burst %d: got %v, want the lock", round, err)
						}
					})
				}
				wg.Wait()
			}
			burst(0)
			var wg sync.WaitGroup
			for range 10 {
				wg.Go(func() {
					_, _ = rdb.Pipelined(t.Context(), func(p redis.Pipeliner) error { return p.Incr(t.Context(), "hits").Err() })
				})
			}
			wg.Wait()
			time.Sleep(2 * time.Second)
			for _, conn := range z.Proxy.Conns() {
				z.Proxy.BlackHoleOne(conn)
			}
			burst(1)
		})
	}
}

// The servers of an own slot map relay no messages to each other.
func TestNotificationsArriveWithAnOwnSlotMap(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"new", "wrapped"} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newStaticCluster(t)
			connect := func() *holdfast.Client { return z.NewClient(clusterClients[name](z.Env, z.dialWithOwnSlotMap())) }
			holder, waiter := connect(), connect()
			names := []string{"{a}1", "{b}1", "{a}2", "{b}2", "{a}3", "{b}3"} // on both servers
			var holds []holdfast.Hold
			var waiters []*fixture.Waiter
			for i, lock := range names {
				open := fixture.OpenPlain
				if i >= 4 {
					open = func(c *holdfast.Client, name string) holdfast.Lock { return c.FairLock(name) }
				}
				holds = append(holds, z.MustLock(open(holder, lock)))
				waiters = append(waiters, fixture.StartWaiter(t.Context(), open(waiter, lock)))
			}
			for i, h := range holds {
				time.Sleep(300 * time.Millisecond)
				z.MustUnlock(h)
				z.AwaitAndUnlock(50*time.Millisecond, waiters[i])
			}
			for _, lock := range names {
				h := z.MustLock(holder.RLock(lock))
				time.Sleep(2 * time.Second) // a long hold listens for forced unlocks
				_, err := waiter.RLock(lock).ForceUnlock(z.Ctx())
				z.WantError("ForceUnlock", err, nil)
				z.Await(50*time.Millisecond, "the holder notices the forced unlock", h.Done())
			}
		})
	}
}
