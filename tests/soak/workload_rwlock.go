package main

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// rwLockWorkload reads nine times in ten, and otherwise writes. A tenth of the writers
// also acquire the read lock. A tenth of all callers give up quickly.
func rwLockWorkload(c *caller) {
	name := fmt.Sprintf("readers:%d", c.rng.IntN(2))
	lock := c.worker.client.ReadWriteLock(name)
	if c.chance(0.9) {
		d := c.holdTime()
		if c.chance(0.005) {
			d = c.between(time.Second, c.worker.config.Watchdog+time.Second)
		}
		c.holdFor(c.acquireSide(event{Lock: name, Reads: true}, c.worker.ctx, lock.ReadLock()), d)
	} else if write := c.acquireSide(event{Lock: name}, c.worker.ctx, lock.WriteLock()); c.chance(0.1) {
		c.readUnderWrite(write, lock.ReadLock())
	} else {
		c.holdFor(write, c.holdTime())
	}
	c.pause(c.between(0, 5*time.Millisecond))
}

func (c *caller) acquireSide(e event, ctx context.Context, lock holdfast.Lock) *trackedHold {
	timeout := 20 * time.Second
	if e.UnderWrite == "" && c.chance(0.1) {
		timeout = c.between(time.Millisecond, 30*time.Millisecond)
	}
	if c.chance(0.3) {
		e.Lease, e.FixedLease = int64(fixedLease), true
	}
	return c.acquireWith(e, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return lock.Lock(ctx, holdfast.WithLease(time.Duration(e.Lease)))
	})
}

// readUnderWrite acquires the read lock under a write hold, and releases the two in a
// random order. It keeps the second for long enough that another caller could wrongly
// acquire the lock.
func (c *caller) readUnderWrite(write *trackedHold, lock holdfast.Lock) {
	if write == nil {
		return
	}
	var read *trackedHold
	if write.enter() {
		read = c.acquireSide(event{Lock: write.lock, Reads: true, UnderWrite: write.id},
			write.hold.Context(c.worker.ctx), lock)
	}
	if read == nil {
		write.release()
		return
	}
	read.enter()
	first, last := write, read
	if c.chance(0.5) {
		first, last = read, write
	}
	first.release()
	last.work(c.between(5*time.Millisecond, 50*time.Millisecond))
	last.release()
}
