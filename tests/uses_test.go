package tests

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A single is a kind of lock that is one key in Redis.
type single struct {
	name string
	lock func(c *holdfast.Client, name string, opts ...holdfast.LockOption) holdfast.Lock
}

var singles = []single{
	{"rlock", func(c *holdfast.Client, name string, opts ...holdfast.LockOption) holdfast.Lock {
		return c.RLock(name, opts...)
	}},
	{"fair", func(c *holdfast.Client, name string, opts ...holdfast.LockOption) holdfast.Lock {
		return c.FairLock(name, opts...)
	}},
	{"fenced", func(c *holdfast.Client, name string, opts ...holdfast.LockOption) holdfast.Lock {
		return c.FencedLock(name, opts...)
	}},
}

// onEachSingle runs a test for each of them. lock and other are of two clients.
func onEachSingle(t *testing.T, test func(z *hazard, kind single), opts ...holdfast.Option) {
	t.Parallel()
	for _, kind := range singles {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) {
			z := newHazard(t, opts...)
			z.lock, z.other = kind.lock(z.client, "orders"), kind.lock(z.direct(opts...), "orders")
			test(z, kind)
		})
	}
}

// onEachLossOfSingles runs a test for each kind, and for each way to lose a command.
func onEachLossOfSingles(t *testing.T, test func(z *hazard, d faultproxy.Decision, executed bool)) {
	t.Parallel()
	for _, kind := range singles {
		for _, loss := range losses {
			redistest.RunVirtual(t, kind.name+"/"+loss.name, func(t *testing.T) {
				z := newHazard(t)
				z.lock, z.other = kind.lock(z.client, "orders"), kind.lock(z.direct(), "orders")
				test(z, loss.decision, loss.executed)
			})
		}
	}
}

// contextFor is a context that ends that soon.
func contextFor(z *hazard, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(z.ctx(), d)
}

// waiting tells whether somebody listens for the lock, or stands in its queue.
func (z *hazard) waiting() bool { return z.subscribers() > 0 || z.firstInQueue() != "" }

func (z *hazard) firstInQueue() string {
	z.Helper()
	first, err := z.server.Do(z.ctx(), "LINDEX", "redisson_lock_queue:{orders}", 0).Text()
	if err != nil && !errors.Is(err, redis.Nil) {
		z.Fatal(err)
	}
	return first
}
