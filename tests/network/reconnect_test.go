package network

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A silentNetwork can ignore attempts to connect. As with TCP, a dial then repeats its attempt
// once a second.
type silentNetwork struct {
	down   atomic.Bool
	opened atomic.Int64
}

// configure gives a client this network, and go-redis's defaults for 16 processors.
func (n *silentNetwork) configure(o *redis.Options) {
	o.PoolSize, o.DialTimeout, o.DialerRetries = 160, 5*time.Second, 5
	o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		for n.down.Load() {
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				return nil, &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded}
			}
		}
		n.opened.Add(1)
		return simnet.Dial(ctx, network, addr)
	}
}

// A failover closes the connections of a client with one hold, and attempts to connect get no
// reply for 15 s.
func TestAnOutageCausesNoStormOfConnections(t *testing.T) {
	t.Parallel()
	for name, pass := range map[string]func(*redis.Client) redis.UniversalClient{
		"plain":   func(rdb *redis.Client) redis.UniversalClient { return rdb },
		"wrapped": func(rdb *redis.Client) redis.UniversalClient { return fixture.WrappedClient{UniversalClient: rdb} },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			z.Proxy = faultproxy.New(t, z.Server.Addr(), 1)
			var network silentNetwork
			client := z.NewClient(pass(z.Dial(z.Proxy.Addr(), network.configure)))
			h := z.MustLock(client.RLock("orders"), holdfast.WithLease(time.Hour))
			time.Sleep(3 * time.Second)

			network.down.Store(true)
			z.Proxy.KillAll()
			time.Sleep(15 * time.Second)
			network.opened.Store(0)
			network.down.Store(false)
			start := time.Now()
			z.MustUnlock(z.MustLock(client.RLock("other")))
			z.WantWithin(300*time.Millisecond, "the first call after the outage", start)

			time.Sleep(10 * time.Second)
			// Twenty may be for the pools. The others are subscriptions, or were closed immediately.
			if n := network.opened.Load(); n > 30 {
				t.Errorf("got %d new connections, want at most 30", n)
			}
			z.MustUnlock(h)
		})
	}
}

// A frozen server accepts connections, so no dial hangs. A connection outside the pool would
// outlive the Redis client, for as long as its handshake waits.
func TestAFrozenServerGetsNoConnectionsOutsideThePool(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.Start(t)}
		rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.PoolSize, o.ReadTimeout = 160, 5*time.Second })
		lock := z.NewClient(rdb).RLock("orders")
		z.MustUnlock(z.MustLock(lock))
		time.Sleep(2 * time.Second)
		before := rdb.PoolStats().PubSubStats.Created
		z.WantError("freezing", z.Server.Pause(), nil)
		defer z.Server.Resume()
		_, err := lock.TryLock(z.Ctx(), 0, 0)
		z.WantError("TryLock", err, holdfast.ErrUnavailable)
		if n := rdb.PoolStats().PubSubStats.Created - before; n > 1 { // the subscription may reconnect
			t.Errorf("got %d connections outside the pool, want at most 1", n)
		}
	})
}
