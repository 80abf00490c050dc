package multilock_test

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A quorum lock that is re-entered inside of a multi lock's hold has the same owners, and both are kept together: a server that
// has lost its data gets both back, whoever looks first.
func TestAQuorumLockInsideOfAMultiLockIsKeptTogether(t *testing.T) {
	fixture.WithKind(t, "multi of red", func(s *fixture.ThreeServers) {
		outer := s.Acquire(s.Lock)
		time.Sleep(3 * time.Second) // the keepers look every 10 s: now at different times
		red := fixture.LockOfKind["red"]([3]*holdfast.Client{s.Links[0].Client, s.Links[1].Client, s.Links[2].Client})
		inner, err := red.Lock(outer.Context(context.Background()))
		if err != nil {
			s.Fatal(err)
		}
		for _, pause := range []time.Duration{0, 5 * time.Second} {
			for i, server := range s.Servers {
				time.Sleep(pause)
				server.Del("orders")
				time.Sleep(31 * time.Second) // a renewal, the outer hold's keeper, and the inner one's
				owners, err := server.HKeys("orders")
				if err != nil || len(owners) != 1 || server.HGet("orders", owners[0]) != "2" {
					s.Errorf("server %d has owners %v, %v, want one that holds twice", i, owners, err)
				}
				if outer.Err() != nil || inner.Err() != nil {
					s.Fatalf("the outer hold: %v, the inner one: %v, want both held", outer.Err(), inner.Err())
				}
			}
		}
		s.Unlock(inner)
		s.Unlock(outer)
	})
}

// An atomic acquire waits for a PING, and must not be replaced faster than that returns.
func TestAMultiLockIsAcquiredOverASlowNetwork(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 5 * time.Second }))
		multi := c.MultiLock(c.RLock("orders"), c.RLock("users"))
		z.MustUnlock(z.MustLock(multi))
		z.Proxy.Random("PING", faultproxy.Chance{P: 1, Decision: faultproxy.DelayReply(600 * time.Millisecond)})
		z.MustUnlock(z.MustLock(multi, holdfast.WithWait(0)))
	})
}
