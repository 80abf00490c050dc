package proxies

import (
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Without a ReadTimeout, go-redis waits forever on a connection that drops all traffic.
// Calls must continue on new connections for as long as the pool has room.
func TestCallsSucceedAfterConnectionsHangWithoutAReadTimeout(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout, o.PoolSize = -1, 200 }))
		for loss := range 4 {
			var all sync.WaitGroup
			for range 20 { // concurrent calls open several connections
				all.Go(func() {
					if _, err := c.RLock("orders").IsLocked(z.Ctx()); err != nil {
						z.Errorf("after %d losses: %v", loss, err)
					}
				})
			}
			all.Wait()
			h, err := c.RLock("orders").TryLock(z.Ctx(), 0, 0)
			if err != nil {
				z.Fatalf("after %d losses: %v", loss, err)
			}
			z.MustUnlock(h)
			for _, number := range z.Proxy.Conns() {
				z.Proxy.BlackHoleOne(number)
			}
		}
	})
}
