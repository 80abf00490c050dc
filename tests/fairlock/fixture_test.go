package fairlock

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// waiterLease is a short lease for queue entries. The default is 15 s.
const waiterLease = time.Second

// A fairEnv is a fixture.Env in which Lock and Other are the fair lock "orders".
type fairEnv struct{ *fixture.Env }

// newFairEnv starts a server and returns a fairEnv. The options apply to both locks.
func newFairEnv(t *testing.T, opts ...holdfast.LockOption) *fairEnv {
	t.Helper()
	return newFairEnvOn(t, redistest.Start(t), opts...)
}

// newFairEnvOn is like newFairEnv for a server that is already running.
func newFairEnvOn(t *testing.T, server *redistest.Server, opts ...holdfast.LockOption) *fairEnv {
	t.Helper()
	z := &fairEnv{fixture.NewOn(t, server)}
	z.Lock = z.Client.FairLock("orders", opts...)
	z.Other = z.DirectClient().FairLock("orders", opts...)
	return z
}

// query sends a command whose reply is a list of strings directly to the server.
func (z *fairEnv) query(args ...any) []string {
	z.Helper()
	entries, err := z.Server.Do(z.Ctx(), args...).StringSlice()
	if err != nil && !errors.Is(err, redis.Nil) {
		z.Fatalf("%v: %v", args, err)
	}
	return entries
}

// queue returns the owners in the queue, head first.
func (z *fairEnv) queue() []string {
	z.Helper()
	return z.query("LRANGE", keys.Queue("orders"), 0, -1)
}

// subscribedChannels returns the number of waiter channels that have a subscriber.
func (z *fairEnv) subscribedChannels() int {
	z.Helper()
	return len(z.query("PUBSUB", "CHANNELS", "redisson_lock__channel:{orders}:*"))
}

// startQueued starts a waiter, and returns once it is in the queue and has subscribed.
func (z *fairEnv) startQueued(ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) *fixture.Waiter {
	z.Helper()
	length := len(z.queue())
	w := fixture.StartWaiter(ctx, l, opts...)
	redistest.Eventually(z, fixture.Timeout, "the waiter is queued and subscribed", func() bool {
		queue := z.queue()
		return len(queue) > length && len(z.query("PUBSUB", "CHANNELS", "*:"+queue[len(queue)-1])) > 0
	})
	return w
}

// crashableWaiters queues n waiters of one new client, and returns a function that
// disconnects this client permanently.
func (z *fairEnv) crashableWaiters(n int, lease time.Duration) (crash func()) {
	z.Helper()
	c, disconnect := z.CrashableClient()
	for range n {
		z.startQueued(z.Ctx(), c.FairLock("orders", holdfast.WithWaiterLease(lease)))
	}
	return func() {
		disconnect()
		time.Sleep(10 * redistest.RoundTrip) // a command in flight still renews a queue entry
	}
}

// awaitQueueLength waits until both the queue and the set of its expiry times have the
// given number of entries.
func (z *fairEnv) awaitQueueLength(d time.Duration, length int) {
	z.Helper()
	redistest.Eventually(z, d, fmt.Sprintf("the queue has %d entries", length), func() bool {
		return len(z.queue()) == length && len(z.query("ZRANGE", keys.Timeout("orders"), 0, -1)) == length
	})
}

// wantWaiting fails the test if the call of w has returned.
func (z *fairEnv) wantWaiting(w *fixture.Waiter) {
	z.Helper()
	select {
	case <-w.Done:
		z.Fatalf("Lock: got a return with error %v, want it to keep waiting", w.Err)
	default:
	}
}

// awaitCleanup waits until the lock, its queue and all subscriptions are gone.
func (z *fairEnv) awaitCleanup() {
	z.Helper()
	redistest.Eventually(z, 3*time.Second, "no key or subscription is left", func() bool {
		return !z.Exists("orders") && !z.Exists(keys.Queue("orders")) && !z.Exists(keys.Timeout("orders")) && z.subscribedChannels() == 0
	})
}
