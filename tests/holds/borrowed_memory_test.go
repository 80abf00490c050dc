package holds

import (
	"context"
	"runtime"
	"testing"
	"time"
	"unsafe"
	"weak"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantNotKept passes text to call in a buffer of its own, as Fiber does with a request's
// parameters. It fails if the result or a client still refers to that buffer afterwards.
func wantNotKept[T any](z *fixture.Env, what, text string, call func(borrowed string) T) {
	z.Helper()
	buffer := new([256]byte)
	reference := weak.Make(buffer)
	result := call(unsafe.String(&buffer[0], copy(buffer[:], text)))
	runtime.GC()
	if reference.Value() != nil {
		z.Errorf("%s: got a reference to the caller's memory, want a copy", what)
	}
	runtime.KeepAlive(result)
}

func wantNameNotKept[T any](z *fixture.Env, what string, open func(string, ...holdfast.LockOption) T) {
	z.Helper()
	wantNotKept(z, what, "orders", func(name string) T { return open(name) })
}

func TestConstructorsAndOptionsCopyTheirStrings(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Client
		wantNameNotKept(z, "RLock", c.RLock)
		wantNameNotKept(z, "FairLock", c.FairLock)
		wantNameNotKept(z, "FencedLock", c.FencedLock)
		wantNameNotKept(z, "ReadWriteLock", c.ReadWriteLock)
		wantNameNotKept(z, "Semaphore", c.Semaphore)
		wantNameNotKept(z, "PermitSemaphore", c.PermitSemaphore)
		wantNameNotKept(z, "CountDownLatch", c.CountDownLatch)
		wantNotKept(z, "RateLimiter", "orders", func(name string) *holdfast.RateLimiter {
			return c.RateLimiter(name, 1, time.Second)
		})
		wantNotKept(z, "WithValue", "worker-1", holdfast.WithValue)
		wantNotKept(z, "WithClientID", "worker-1", holdfast.WithClientID)
		wantNotKept(z, "WithClientInfo", "worker-1", holdfast.WithClientInfo)
	})
}

func TestNamedLocksCopyTheirNames(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		locks := z.Client.NamedLocks()
		lock := func(name string) error { return locks.Lock(z.Ctx(), name) }
		unlock := func(name string) error { return locks.Unlock(z.Ctx(), name) }
		wantNotKept(z, "Unlock without a hold", "orders", unlock)
		wantNotKept(z, "Lock", "orders", lock)
		z.Exec("DEL", "orders")
		z.WantError("Lock after a loss", lock("orders"), nil)
		wantNotKept(z, "Unlock of one of two holds", "orders", unlock)
		z.WantError("the last Unlock", unlock("orders"), nil)
	})
}

// A command outlives a call that gives up, and a release is remembered in case of a failover.
func TestCallsCopyTheirIDs(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = time.Minute }), fixture.WithoutClientInfo)
		permits := c.PermitSemaphore("pool", holdfast.WithInitialPermits(1))
		permit := z.MustAcquire(fixture.AcquirePermits(permits.Acquire, 1), holdfast.WithLease(time.Minute))
		wantNotKept(z, "Release", permit.Owner(), func(id string) error { return permits.Release(z.Ctx(), id) })

		token := mustGiveAway(z, z.MustLock(z.Other), time.Minute)
		for what, call := range map[string]func(context.Context, string) error{
			"CountDownOnce": c.CountDownLatch("batch").CountDownOnce,
			"TakeUp": func(ctx context.Context, token string) error {
				_, err := holdfast.TakeUp(ctx, c.RLock("orders"), token)
				return err
			},
			"ForceUnlockOwner": func(ctx context.Context, owner string) error {
				_, err := holdfast.ForceUnlockOwner(ctx, c.RLock("orders"), owner)
				return err
			},
		} {
			z.InjectFault(faultproxy.DelayReply(5 * time.Second))
			ctx, cancel := context.WithTimeout(z.Ctx(), 10*time.Millisecond)
			wantNotKept(z, what, token, func(text string) error { return call(ctx, text) })
			cancel()
			time.Sleep(10 * time.Second) // until the client is idle again
		}
	})
}

func TestCallersMayReuseTheirSlices(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.Client
		options := append(make([]holdfast.LockOption, 0, 2), holdfast.WithValue("worker-1"))
		members := []holdfast.Lock{c.RLock("orders", options...)}
		multi, quorum, named := c.MultiLock(members...), c.RedLock(members...), c.NamedLocks(options...)
		clear(options)
		clear(members)
		z.MustUnlock(z.MustLock(multi))
		z.MustUnlock(z.MustLock(quorum))
		z.WantError("NamedLocks.Lock", named.Lock(z.Ctx(), "orders"), nil)
		z.WantError("NamedLocks.Unlock", named.Unlock(z.Ctx(), "orders"), nil)
	})
}
