package main

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// permitsPerSemaphore is the size of each semaphore.
const permitsPerSemaphore = 3

// A semaphore has the methods that Semaphore and PermitSemaphore share.
type semaphore interface {
	Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
	TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (holdfast.Hold, error)
	Permits(ctx context.Context) (free, held int, err error)
	TrySetPermits(ctx context.Context, n int) (bool, error)
}

// semaphores returns the workloads' semaphores, by name.
func (w *worker) semaphores() map[string]semaphore {
	return map[string]semaphore{"seats:0": w.client.Semaphore("seats:0"), "seats:1": w.client.PermitSemaphore("seats:1")}
}

// semaphoreWorkload acquires one to three permits. One caller in ten gives up quickly.
func semaphoreWorkload(c *caller) {
	name := fmt.Sprintf("seats:%d", c.rng.IntN(2))
	s := c.worker.semaphores()[name]
	if c.chance(0.05) || c.holds == 0 { // only the first call sets the size
		if _, err := s.TrySetPermits(c.worker.ctx, permitsPerSemaphore); err != nil {
			c.pause(10 * time.Millisecond)
			return
		}
	}
	timeout := 20 * time.Second
	if c.chance(0.1) {
		timeout = c.between(time.Millisecond, 30*time.Millisecond)
	}
	n := 1 + c.rng.IntN(permitsPerSemaphore)
	e := event{Lock: name, Permits: n}
	if c.chance(0.3) {
		e.Lease, e.FixedLease = int64(fixedLease), true
	}
	h := c.acquireWith(e, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(c.worker.ctx, timeout)
		defer cancel()
		return s.Acquire(ctx, n, holdfast.WithLease(time.Duration(e.Lease)))
	})
	d := c.holdTime()
	if c.chance(0.01) {
		d = c.between(time.Second, c.worker.config.Watchdog+time.Second)
	}
	c.holdFor(h, d)
	c.pause(c.between(0, 5*time.Millisecond))
}

// restorePermitsWorkload sets the semaphores up if no caller has done so yet, or if a
// server has lost them.
func restorePermitsWorkload(c *caller) {
	for _, s := range c.worker.semaphores() {
		ctx, cancel := context.WithTimeout(c.worker.ctx, time.Second)
		_, _ = s.TrySetPermits(ctx, permitsPerSemaphore)
		cancel()
	}
	c.pause(300 * time.Millisecond)
}
