package holds

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// sendDelay is how long a slowClient takes to send a command, as if it had to connect.
const sendDelay = 100 * time.Millisecond

// A slowClient is a client whose commands are delayed by sendDelay once slow is set.
type slowClient struct {
	*holdfast.Client
	rdb  *redis.Client
	slow atomic.Bool
}

// newSlowClient returns a client without client info, whose removal would also make Close
// wait.
func newSlowClient(z *fixture.Env, server *redistest.Server) *slowClient {
	c := &slowClient{rdb: z.Dial(server.Addr())}
	c.rdb.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
		if c.slow.Load() {
			time.Sleep(sendDelay)
		}
		return send()
	}))
	c.Client = z.NewClient(c.rdb, fixture.WithoutClientInfo)
	return c
}

// shutDown closes the client and then its Redis client, as a program does when it exits.
func (c *slowClient) shutDown(z *fixture.Env) {
	z.WantError("Close", c.Close(), nil)
	z.WantError("closing the Redis client", c.rdb.Close(), nil)
}

// The program shuts down while Do releases the lock. Each client of a multi or quorum
// lock must wait for its own members, whichever is closed first.
func TestCloseWaitsForAnUnlockInFlight(t *testing.T) {
	t.Parallel()
	for kind, used := range map[string]int{"plain": 1, "fair": 1, "multi": 2, "red": 3} {
		for first := range min(used, 2) {
			redistest.RunVirtual(t, fmt.Sprintf("%s, client %d first", kind, first), func(t *testing.T) {
				z := &fixture.Env{T: t}
				var servers []*redistest.Server
				var slow []*slowClient
				var clients [3]*holdfast.Client
				for i := range used {
					servers = append(servers, redistest.Start(t))
					slow = append(slow, newSlowClient(z, servers[i]))
					clients[i] = slow[i].Client
				}
				ctx, cancel := context.WithCancel(t.Context())
				returned := make(chan error, 1)
				go func() {
					returned <- fixture.LockOfKind[kind](clients).Do(ctx, func(ctx context.Context) error {
						<-ctx.Done()
						return nil
					}, holdfast.WithLockDelay(0))
				}()
				time.Sleep(200 * time.Millisecond)
				for _, c := range slow {
					c.slow.Store(true)
				}
				cancel()
				time.Sleep(sendDelay / 2)
				for i := range used {
					slow[(first+i)%used].shutDown(z)
				}
				z.WantError("Do", redistest.Await(t, time.Minute, "Do returns", returned), nil)
				for i, server := range servers {
					if left, err := server.Do(z.Ctx(), "EXISTS", "orders", "orders:2").Int(); left > 0 || err != nil {
						t.Errorf("server %d: got %d held locks (error %v), want none", i, left, err)
					}
				}
			})
		}
	}
}

func TestCloseWaitsForATransferInFlight(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := newSlowClient(z, z.Server)
		h := z.MustLock(c.RLock("orders"))
		c.slow.Store(true)
		closed := make(chan struct{})
		time.AfterFunc(sendDelay/2, func() {
			defer close(closed)
			c.shutDown(z)
		})
		token := mustGiveAway(z, h, time.Minute)
		<-closed
		z.MustUnlock(mustTakeUp(z, z.Other, token))
	})
}
