package replication

import (
	"context"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// dialFormerMaster returns a client whose idle connections all lead to a replica, while new
// ones lead to the master at addr.
func dialFormerMaster(z *fixture.Env, addr string) *redis.Client {
	const idle = 30
	former := redistest.Start(z.T)
	var moved atomic.Bool
	rdb := z.Dial(former.Addr(), func(o *redis.Options) {
		o.PoolSize = 2 * idle
		o.Dialer = func(ctx context.Context, network, formerAddr string) (net.Conn, error) {
			if moved.Load() {
				return simnet.Dial(ctx, network, addr)
			}
			return simnet.Dial(ctx, network, formerAddr)
		}
	})
	for range idle {
		conn := rdb.Conn()
		defer conn.Close()
		z.WantError("PING", conn.Ping(z.Ctx()).Err(), nil)
	}
	makeReadOnly(z, former)
	moved.Store(true)
	return rdb
}

// A managed service has moved its address to the new master. The old one is a replica now,
// and keeps its connections open.
func TestIdleConnectionsToADemotedMasterCostNoCall(t *testing.T) {
	t.Parallel()
	attempt := func(z *fixture.Env, l holdfast.Lock) error {
		return l.Do(z.Ctx(), func(context.Context) error { return nil }, holdfast.WithWait(0))
	}
	for name, call := range map[string]func(*fixture.Env, *holdfast.Client) error{
		"plain lock": func(z *fixture.Env, c *holdfast.Client) error { return attempt(z, c.RLock("job")) },
		"fair lock":  func(z *fixture.Env, c *holdfast.Client) error { return attempt(z, c.FairLock("job")) },
		"multi lock": func(z *fixture.Env, c *holdfast.Client) error {
			return attempt(z, c.MultiLock(c.RLock("a"), c.RLock("b")))
		},
		"quorum lock": func(z *fixture.Env, c *holdfast.Client) error {
			second := z.NewClient(dialFormerMaster(z, redistest.Start(z.T).Addr()))
			third := z.NewClient(z.Dial(redistest.Start(z.T).Addr()))
			return attempt(z, c.RedLock(c.RLock("job"), second.RLock("job"), third.RLock("job")))
		},
		"semaphore": func(z *fixture.Env, c *holdfast.Client) error {
			return c.Semaphore("slots").AddPermits(z.Ctx(), 1)
		},
		"ForceUnlock": func(z *fixture.Env, c *holdfast.Client) error {
			z.MustLock(z.Client.RLock("job"), holdfast.WithLease(time.Minute))
			_, err := c.RLock("job").ForceUnlock(z.Ctx())
			return err
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			z.WantError("the first call", call(z, z.NewClient(dialFormerMaster(z, z.Server.Addr()))), nil)
		})
	}
}

// The address still leads to the replica, so further connections would not help.
func TestACallOnAReplicaOpensFewConnections(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		replica := redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(z.Server.Port))
		rdb := z.Dial(replica.Addr())
		_, err := z.NewClient(rdb).FairLock("orders").TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock", err, "READONLY")
		if n := rdb.PoolStats().Misses; n > 5 {
			t.Errorf("got %d connections, want at most 5", n)
		}
	})
}
