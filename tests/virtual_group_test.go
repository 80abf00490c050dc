package tests

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A quorum lock that is re-entered inside of a multi lock's hold has the same owners, and both are kept together: a server that
// has lost its data gets both back, whoever looks first.
func TestAQuorumLockInsideOfAMultiLockIsKeptTogether(t *testing.T) {
	onKind(t, "multi of red", func(s *trio) {
		outer := s.acquire(s.lock)
		time.Sleep(3 * time.Second) // the keepers look every 10 s: now at different times
		red := everyKind["red"]([3]*holdfast.Client{s.links[0].client, s.links[1].client, s.links[2].client})
		inner, err := red.Lock(outer.Context(context.Background()))
		if err != nil {
			s.Fatal(err)
		}
		for _, pause := range []time.Duration{0, 5 * time.Second} {
			for i, server := range s.servers {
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
		s.unlock(inner)
		s.unlock(outer)
	})
}

// An atomic acquire waits for a PING, and must not be replaced faster than that returns.
func TestAMultiLockIsAcquiredOverASlowNetwork(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		c := z.newClient(z.dial(z.proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 5 * time.Second }))
		multi := c.MultiLock(c.RLock("orders"), c.RLock("users"))
		z.mustUnlock(z.mustLock(multi))
		z.proxy.Random("PING", faultproxy.Chance{P: 1, Decision: faultproxy.DelayReply(600 * time.Millisecond)})
		z.mustUnlock(z.mustLock(multi, holdfast.WithWait(0)))
	})
}
