package waiting

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A contendedKind is a lock type that uses the advisory queue. open returns how the
// client with the given number acquires "orders". Client 0 needs all of it.
type contendedKind struct {
	name string
	open func(c *holdfast.Client, number int) fixture.AcquireFunc
}

var contendedKinds = []contendedKind{
	{"plain", func(c *holdfast.Client, _ int) fixture.AcquireFunc { return c.RLock("orders").Lock }},
	{"fenced", func(c *holdfast.Client, _ int) fixture.AcquireFunc { return c.FencedLock("orders").Lock }},
	{"write", func(c *holdfast.Client, _ int) fixture.AcquireFunc { return c.ReadWriteLock("orders").WriteLock().Lock }},
	{"read and write", func(c *holdfast.Client, number int) fixture.AcquireFunc {
		if number%3 == 0 {
			return c.ReadWriteLock("orders").WriteLock().Lock
		}
		return c.ReadWriteLock("orders").ReadLock().Lock
	}},
	{"semaphore", func(c *holdfast.Client, number int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c.Semaphore("orders", holdfast.WithInitialPermits(3)).Acquire, 3-number%3)
	}},
	{"permit semaphore", func(c *holdfast.Client, number int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c.PermitSemaphore("orders", holdfast.WithInitialPermits(3)).Acquire, 3-number%3)
	}},
}

// sharedKinds are the lock types that can be partly held. Client 2 needs only a part.
var sharedKinds = contendedKinds[3:]

// forContendedKinds runs test in virtual time for each lock type.
func forContendedKinds(t *testing.T, test func(z *fixture.Env, kind contendedKind)) {
	t.Parallel()
	for _, kind := range contendedKinds {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) { test(fixture.New(t), kind) })
	}
}

// startLoop starts a caller that acquires, works and unlocks until stop is called. turns
// counts its acquisitions.
func startLoop(z *fixture.Env, acquire fixture.AcquireFunc, work time.Duration) (turns *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	turns = new(atomic.Int64)
	var running sync.WaitGroup
	running.Go(func() {
		for {
			h, err := acquire(ctx)
			if err != nil {
				if ctx.Err() == nil {
					z.Errorf("acquire: %v", err)
				}
				return
			}
			turns.Add(1)
			time.Sleep(work)
			if err := h.Unlock(ctx); err != nil {
				z.Errorf("Unlock: %v", err)
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	z.Cleanup(stop)
	return turns, stop
}

// freezableClient returns a client and a function that freezes or resumes it. A frozen
// client neither sends nor receives, although its connections stay open.
func freezableClient(z *fixture.Env) (c *holdfast.Client, freeze func(bool)) {
	proxy := faultproxy.New(z, z.Server.Addr(), 1)
	c = z.NewClient(z.Dial(proxy.Addr()))
	z.Cleanup(func() { proxy.BlackHole(false) })
	return c, proxy.BlackHole
}
