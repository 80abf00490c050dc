package main

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast"
)

// queuedLocks has locks of each type that uses the advisory queue, once for each of a
// worker's callers. Those of a semaphore need different numbers of permits, so they wait
// in several lanes or are admitted together.
var queuedLocks = append([]string{
	"queue:0", "fenced:0", "readers:0", "readers:0", "seats:0", "seats:0", "seats:0", "seats:1", "seats:1",
}, slowLocks...)

// slowLocks are held for so long that their waiters rest for much of the time.
var slowLocks = []string{"queue:1", "readers:1"}

// queueWorkload contends for one of queuedLocks. Holds are long and there are no pauses,
// so most workers are queued at any moment.
func queueWorkload(c *caller) {
	w := c.worker
	e := event{Lock: queuedLocks[c.index%len(queuedLocks)], Lease: int64(fixedLease), FixedLease: true}
	d := c.between(5*time.Millisecond, 30*time.Millisecond)
	switch {
	case c.chance(0.01): // the head rests, and most other waiters still follow
		d = c.between(200*time.Millisecond, 700*time.Millisecond)
	case c.chance(0.003), slices.Contains(slowLocks, e.Lock) && c.chance(0.5):
		// All waiters rest, unless one of them fits, and the holder forgets the queue.
		d, e.Lease, e.FixedLease = c.between(2200*time.Millisecond, 2800*time.Millisecond), 0, false
	}
	var lock func(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error)
	switch e.Lock {
	case "queue:0", "queue:1":
		lock = w.client.RLock(e.Lock).Lock
	case "fenced:0":
		lock = w.client.FencedLock(e.Lock, holdfast.WithTokenRetention(20*time.Millisecond)).Lock
	case "readers:0", "readers:1":
		lock = w.client.ReadWriteLock(e.Lock).WriteLock().Lock
		if e.Reads = c.chance(0.5); e.Reads {
			lock = w.client.ReadWriteLock(e.Lock).ReadLock().Lock
		}
	default:
		s := w.semaphores()[e.Lock]
		if c.holds == 0 {
			if _, err := s.TrySetPermits(w.ctx, permitsPerSemaphore); err != nil {
				c.pause(10 * time.Millisecond)
				return
			}
		}
		e.Permits = 1 + c.rng.IntN(permitsPerSemaphore)
		lock = func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return s.Acquire(ctx, e.Permits, opts...)
		}
	}
	c.holdFor(c.acquireWith(e, func() (holdfast.Hold, error) {
		return lock(w.ctx, holdfast.WithLease(time.Duration(e.Lease)))
	}), d)
}
