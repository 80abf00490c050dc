package holds

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// However a process ends, its lock stays until the lease expires, because the process's
// last writes may still be in flight.
func TestTheLockOfADeadProcessExpiresWithItsLease(t *testing.T) {
	t.Parallel()
	const lease = redistest.ShortLease
	for name, end := range map[string]string{"kill -9": fixture.EndWithStdin, "os.Exit": fixture.EndWithExit, "panic": fixture.EndWithPanic} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z := fixture.New(t)
			p := fixture.StartProcess(t, z.Server.Addr(), lease, end)
			if end == fixture.EndWithStdin {
				p.Signal(syscall.SIGKILL)
			}
			<-p.Dead
			if ttl := z.TTL(); ttl < 0 || ttl > lease {
				z.Errorf("TTL after the process has ended: got %v, want the rest of a lease of %v", ttl, lease)
			}
			z.AwaitFree(lease + fixture.Slack)
		})
	}
}

// Close ends waiting calls and open holds with ErrClosed, and later calls fail with it. A
// lock stays in Redis until its hold is unlocked, because the work may still be running.
// The Redis client stays open. Unlock and a second Close still succeed.
func TestCloseEndsWaitsAndHoldsButReleasesNothing(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		held := z.MustLock(z.Other)
		waiting := []*fixture.Waiter{z.StartSubscribedWaiter(z.Lock), fixture.StartWaiter(z.Ctx(), z.Lock), fixture.StartWaiter(z.Ctx(), z.Client.RLock("orders"), holdfast.WithWait(time.Hour))}
		open := z.MustLock(z.Client.RLock("other orders"))
		ctx := open.Context(z.Ctx())

		start := time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		z.WantWithin(time.Second, "Close", start)
		for _, w := range waiting {
			z.Await(fixture.CancelLatency, "a waiter has returned", w.Done)
			z.WantError("a waiter", w.Err, holdfast.ErrClosed)
		}
		z.Await(0, "the open hold has ended", open.Done())
		z.WantError("Err of an open hold", open.Err(), holdfast.ErrClosed)
		z.WantError("the cause of its context", context.Cause(ctx), holdfast.ErrClosed)
		if !z.Exists("other orders") {
			z.Error("Close released a hold whose work may still be running")
		}
		z.WantCount(held, "1")

		for op, call := range map[string]func() error{
			"Lock":         func() error { _, err := z.Lock.Lock(z.Ctx()); return err },
			"TryLock":      func() error { _, err := z.Lock.TryLock(z.Ctx(), 0, 0); return err },
			"Do":           func() error { return z.Lock.Do(z.Ctx(), func(context.Context) error { return nil }) },
			"ForceUnlock":  func() error { _, err := z.Lock.ForceUnlock(z.Ctx()); return err },
			"IsLocked":     func() error { _, err := z.Lock.IsLocked(z.Ctx()); return err },
			"IsHeld":       func() error { _, err := z.Lock.IsHeld(ctx); return err },
			"HoldCount":    func() error { _, err := z.Lock.HoldCount(z.Ctx()); return err },
			"RemainingTTL": func() error { _, err := z.Lock.RemainingTTL(z.Ctx()); return err },
			"Extend":       func() error { return open.Extend(z.Ctx(), time.Minute) },
			"Check":        func() error { return z.Client.Check(z.Ctx()) },
		} {
			z.WantError(op+" after Close", call(), holdfast.ErrClosed)
		}
		z.WantError("Unlock after Close", open.Unlock(z.Ctx()), nil)
		if z.Exists("other orders") {
			z.Error("the lock is held after Unlock, want it released")
		}
		z.WantError("a second Close", z.Client.Close(), nil)
		z.WantError("the Redis client", z.RDB.Ping(z.Ctx()).Err(), nil)
		z.MustUnlock(held)
	})
}

// The client has a hold, a waiter, an observer and a pending rollback when it is closed. Both
// pub/sub managers are reconnecting by then. Close returns nil, and the waiter gets ErrClosed.
func TestCloseReturnsWithinThreeSecondsIfRedisIsUnresponsive(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Client = z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = time.Minute }))
		z.Lock = z.Client.RLock("orders")
		z.MustLock(z.Client.RLock("other orders"))
		z.MustLock(z.Other)
		w := z.StartSubscribedWaiter(z.Lock)
		go func() {
			for range holdfast.Observe(z.Context(), z.Lock) {
			}
		}()
		time.Sleep(time.Second)
		z.Proxy.BlackHole(true)
		time.Sleep(4500 * time.Millisecond)
		_, err := z.Client.RLock("more orders").TryLock(z.Ctx(), 50*time.Millisecond, 0) // starts a rollback
		z.WantRefusal("TryLock", err)
		start := time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		z.WantWithin(3100*time.Millisecond, "Close", start)
		z.Await(fixture.CancelLatency, "the waiter has returned", w.Done)
		z.WantError("the waiter", w.Err, holdfast.ErrClosed)
	})
}
