package permissions

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A dialFunc returns a new Redis client of the user under test.
type dialFunc func() redis.UniversalClient

// A workload uses every feature of a synchronizer that needs an ACL permission, and
// returns the first failure. Its limits on wake-up times apply only in virtual time.
type workload func(ctx context.Context, dial dialFunc) error

// withShopPrefix maps lock names into the key pattern of the documented ACLs.
var withShopPrefix = holdfast.WithNameMapper(func(name string) string { return "shop:" + name })

// withClient returns a workload that calls run with a new client.
func withClient(run func(context.Context, *holdfast.Client) error) workload {
	return func(ctx context.Context, dial dialFunc) error {
		rdb := dial()
		defer rdb.Close()
		c, err := holdfast.New(rdb, withShopPrefix)
		if err != nil {
			return err
		}
		defer c.Close()
		return run(ctx, c)
	}
}

// plainLockWorkload uses a plain lock from two clients: a reentry, Extend, renewals, a
// wait that a message ends, ForceUnlock and IsLocked.
func plainLockWorkload(ctx context.Context, dial dialFunc) (err error) {
	lease := redistest.Lease(fixture.ShortLease)
	var locks [2]holdfast.Lock
	for i := range locks {
		rdb := dial()
		defer rdb.Close()
		c, err := holdfast.New(rdb, holdfast.WithWatchdogTimeout(lease),
			holdfast.WithLogger(slog.New(slog.DiscardHandler)),
			withShopPrefix)
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.Check(ctx); err != nil {
			return err
		}
		locks[i] = c.RLock("orders")
	}
	holder, waiter := locks[0], locks[1]
	outer, err := holder.Lock(ctx)
	if err != nil {
		return err
	}
	inner, err := holder.Lock(outer.Context(ctx))
	if err != nil {
		return err
	}
	if err := inner.Extend(ctx, 2*time.Second); err != nil {
		return err
	}
	type result struct {
		hold holdfast.Hold
		err  error
	}
	waiting := make(chan result, 1)
	go func() { h, err := waiter.Lock(ctx); waiting <- result{h, err} }()
	select {
	case <-outer.Done():
		return fmt.Errorf("the hold was not renewed: %w", outer.Err())
	case r := <-waiting:
		return errors.Join(errors.New("the waiter returned while the lock was held"), r.err)
	case <-time.After(2 * lease): // long enough to require renewals
	}
	if err := errors.Join(inner.Unlock(ctx), outer.Unlock(ctx)); err != nil {
		return err
	}
	start := time.Now()
	r := <-waiting
	if r.err != nil {
		return r.err
	}
	if took := time.Since(start); took > redistest.Limit(500*time.Millisecond) {
		return fmt.Errorf("the waiter acquired after %v, want a wake-up by message", took)
	}
	if freed, err := holder.ForceUnlock(ctx); err != nil || !freed {
		return fmt.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
	}
	if locked, err := holder.IsLocked(ctx); err != nil || locked {
		return fmt.Errorf("IsLocked: got %v, %v, want false", locked, err)
	}
	if err := r.hold.Unlock(ctx); !errors.Is(err, holdfast.ErrLost) {
		return fmt.Errorf("Unlock after ForceUnlock: got %v, want ErrLost", err)
	}
	return nil
}

// waitBriefly waits for a held lock, just long enough for Redis to reply.
func waitBriefly(ctx context.Context, l holdfast.Lock) error {
	_, err := l.TryLock(ctx, redistest.Lease(50*time.Millisecond), 0)
	return err
}

// fairLockWorkload uses a fair lock. One waiter gives up, and two others wait for longer
// than the waiter lease. Unlock wakes the first, and ForceUnlock the second.
func fairLockWorkload(ctx context.Context, dial dialFunc) (err error) {
	const name = "shop:tickets"
	waiterLease := redistest.Lease(2 * time.Second)
	var locks [2]holdfast.Lock
	var rdb redis.UniversalClient
	for i := range locks {
		rdb = dial()
		defer rdb.Close()
		c, err := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.RLock(name+"-plain").Do(ctx, func(context.Context) error { return nil }); err != nil {
			return err // the plain lock's permissions are missing
		}
		locks[i] = c.FairLock(name, holdfast.WithWaiterLease(waiterLease))
	}
	awaitQueueLength := func(want int64) error {
		var got int64
		for range redistest.Limit(time.Second) / (10 * time.Millisecond) {
			if got, err = rdb.LLen(ctx, "redisson_lock_queue:{"+name+"}").Result(); err != nil || got == want {
				return err
			}
			time.Sleep(10 * time.Millisecond)
		}
		return fmt.Errorf("queue length: got %d, want %d", got, want)
	}
	holder, waiter := locks[0], locks[1]
	held, err := holder.Lock(ctx)
	if err != nil {
		return err
	}
	if err := waitBriefly(ctx, waiter); !errors.Is(err, holdfast.ErrNotAcquired) {
		return fmt.Errorf("a wait that times out: got %v, want ErrNotAcquired", err)
	}
	if err := awaitQueueLength(0); err != nil {
		return err
	}
	type result struct {
		hold holdfast.Hold
		err  error
	}
	var waiting [2]chan result
	for i := range waiting {
		waiting[i] = make(chan result, 1)
		go func() { h, err := waiter.Lock(ctx); waiting[i] <- result{h, err} }()
		if err := awaitQueueLength(int64(i + 1)); err != nil {
			return err
		}
	}
	select {
	case r := <-waiting[0]:
		return errors.Join(errors.New("the first waiter returned while the lock was held"), r.err)
	case r := <-waiting[1]:
		return errors.Join(errors.New("the second waiter returned while the lock was held"), r.err)
	case <-time.After(waiterLease + 100*time.Millisecond): // the queue entries must be renewed
	}
	start := time.Now()
	if err := held.Unlock(ctx); err != nil {
		return err
	}
	for i, w := range waiting {
		r := <-w
		if r.err != nil {
			return r.err
		}
		// Without a message, a waiter would notice the release only when it renews its
		// entry, after a third of the waiter lease.
		if took := time.Since(start); took > redistest.Limit(waiterLease/4) {
			return fmt.Errorf("waiter %d acquired after %v, want a wake-up by message", i+1, took)
		}
		start = time.Now()
		if i == 0 {
			if freed, err := holder.ForceUnlock(ctx); err != nil || !freed {
				return fmt.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
			}
		} else if err := r.hold.Unlock(ctx); err != nil {
			return err
		}
	}
	locked, err := holder.IsLocked(ctx)
	if err != nil || locked {
		return fmt.Errorf("IsLocked: got %v, %v, want false", locked, err)
	}
	return awaitQueueLength(0)
}

// fencedLockWorkload returns a workload that acquires a fenced lock without a previous
// token, and again with a token on server that is ahead of the clock.
func fencedLockWorkload(server *redistest.Server) workload {
	return withClient(func(ctx context.Context, c *holdfast.Client) error {
		account := c.FencedLock("account")
		for range 2 {
			if err := account.Do(ctx, func(context.Context) error { return nil }, holdfast.WithWait(0)); err != nil {
				return err
			}
			if err := server.Do(ctx, "SET", "redisson_lock_token:{shop:account}", "9000000000000000").Err(); err != nil {
				return err
			}
		}
		return nil
	})
}

// readWriteLockWorkload makes a writer wait for two readers, and then force-unlocks it.
func readWriteLockWorkload(ctx context.Context, c *holdfast.Client) error {
	prices := c.ReadWriteLock("prices")
	if err := c.Check(ctx); err != nil {
		return err
	}
	var reads [2]holdfast.Hold
	for i := range reads {
		var err error
		if reads[i], err = prices.ReadLock().TryLock(ctx, 0, 0); err != nil {
			return err
		}
	}
	if err := waitBriefly(ctx, prices.WriteLock()); !errors.Is(err, holdfast.ErrNotAcquired) {
		return fmt.Errorf("a writer behind readers: got %v, want ErrNotAcquired", err)
	}
	w := fixture.StartWaiter(ctx, prices.WriteLock())
	for _, h := range reads {
		if err := h.Unlock(ctx); err != nil {
			return err
		}
	}
	if <-w.Done; w.Err != nil {
		return w.Err
	}
	if freed, err := prices.WriteLock().ForceUnlock(ctx); err != nil || !freed {
		return fmt.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
	}
	return nil
}

// semaphoreWorkload makes a waiter reclaim an expired permit of each semaphore type, and
// changes the number of permits.
func semaphoreWorkload(ctx context.Context, c *holdfast.Client) error {
	counted, withIDs := c.Semaphore("gpus", holdfast.WithInitialPermits(1)), c.PermitSemaphore("licenses", holdfast.WithInitialPermits(1))
	if err := c.Check(ctx); err != nil {
		return err
	}
	for _, p := range []fixture.Pool{counted, withIDs} {
		if _, err := p.TryAcquire(ctx, 1, 0, 200*time.Millisecond); err != nil { // left to expire
			return err
		}
		h, err := p.TryAcquire(ctx, 1, time.Second, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(h.Extend(ctx, time.Minute), h.Unlock(ctx), p.AddPermits(ctx, 1)); err != nil {
			return err
		}
		if free, _, err := p.Permits(ctx); free != 2 || err != nil {
			return fmt.Errorf("Permits: got %d free, %v, want 2", free, err)
		}
	}
	return withIDs.SetPermits(ctx, 3)
}

// latchWorkload waits for a latch that CountDownOnce and CountDown open.
func latchWorkload(ctx context.Context, c *holdfast.Client) error {
	run := c.CountDownLatch("run")
	if err := c.Check(ctx); err != nil {
		return err
	}
	if _, err := run.TrySetCount(ctx, 2); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- run.Wait(ctx) }() // ends with ctx
	return errors.Join(run.CountDownOnce(ctx, "work"), run.CountDown(ctx), <-done)
}

// rateLimiterWorkload returns a workload that waits for a grant to expire while another
// remains, recounts a counter that is deleted on server, and changes and deletes the
// limiter. It does not call Check, so it shows that the limiter itself needs each rule.
func rateLimiterWorkload(server *redistest.Server) workload {
	return withClient(func(ctx context.Context, c *holdfast.Client) error {
		payments := c.RateLimiter("payments", 2, time.Second, holdfast.WithIdleExpiry(time.Minute))
		for range 3 {
			if err := payments.Acquire(ctx, 1); err != nil {
				return err
			}
			time.Sleep(300 * time.Millisecond)
		}
		if err := server.Do(ctx, "DEL", "{shop:payments}:value").Err(); err != nil {
			return err
		}
		if err := errors.Join(payments.Acquire(ctx, 1), payments.SetRate(ctx, 5, time.Second)); err != nil {
			return err
		}
		_, err := payments.Delete(ctx)
		return err
	})
}

// ownerOfWorkload queries the owner of a held lock.
func ownerOfWorkload(ctx context.Context, c *holdfast.Client) error {
	return c.RLock("orders").Do(ctx, func(ctx context.Context) error {
		_, err := holdfast.OwnerOf(ctx, c.RLock("orders"))
		return err
	})
}
