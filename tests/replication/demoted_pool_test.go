package replication

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// dialFormerMaster returns a client whose idle connections all lead to a replica at the given
// distance, while new ones lead to the master at addr.
func dialFormerMaster(z *fixture.Env, addr string, roundTrip time.Duration) *redis.Client {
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
	former.SetRoundTrip(roundTrip)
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
			second := z.NewClient(dialFormerMaster(z, redistest.Start(z.T).Addr(), time.Millisecond))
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
			z.WantError("the first call", call(z, z.NewClient(dialFormerMaster(z, z.Server.Addr(), time.Millisecond))), nil)
		})
	}
}

// The address still leads to the replica, and the pool refills itself. Each call costs the
// connection that go-redis discards, and one call a second replaces the others.
func TestCallsOnAReplicaOpenFewConnections(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const calls, idle = 50, 20
		z := fixture.New(t)
		makeReadOnly(z, z.Server)
		var dials atomic.Int32
		lock := z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) {
			o.PoolSize, o.MinIdleConns = 200, idle
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				dials.Add(1)
				return simnet.Dial(ctx, network, addr)
			}
		})).FairLock("orders")
		for range calls {
			_, err := lock.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("TryLock", err, "READONLY")
		}
		if n, limit := dials.Load(), int32(2*(calls+2*idle)); n > limit {
			t.Errorf("got %d connections, want at most %d", n, limit)
		}
	})
}

// Trying every connection would take longer than the caller allows.
func TestADeadlineDoesNotHideAReplicasRefusal(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		makeReadOnly(z, z.Server)
		z.Server.SetRoundTrip(20 * time.Millisecond)
		rdb := dialFormerMaster(z, z.Server.Addr(), 20*time.Millisecond)
		ctx, cancel := context.WithTimeout(z.Ctx(), 250*time.Millisecond)
		defer cancel()
		_, err := z.NewClient(rdb).FairLock("orders").TryLock(ctx, 0, 0)
		if !redis.HasErrorPrefix(err, "READONLY") {
			t.Errorf("got %v, want Redis's READONLY", err)
		}
	})
}
