package main

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// quorumWorkload acquires a quorum lock. A waiter that loses a race pauses for a random
// time, so the stall check does not apply.
func quorumWorkload(c *caller) {
	name := fmt.Sprintf("red:%d", c.rng.IntN(3))
	lease := time.Duration(0)
	if c.chance(0.3) {
		lease = fixedLease
	}
	lock := c.quorumLock(name)
	h := c.acquire(name, lease, true, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(c.worker.ctx, 20*time.Second)
		defer cancel()
		return lock.Lock(ctx, holdfast.WithLease(lease))
	})
	c.holdFor(h, c.holdTime())
	c.pause(c.between(0, 20*time.Millisecond))
}

// quorumExpiryWorkload holds a quorum lock for the whole of the longest fixed lease. Its
// short wait makes it find a lock that was flushed, which notifies no waiter.
func quorumExpiryWorkload(c *caller) {
	name, lease := fmt.Sprintf("red:stay%d", c.index), c.worker.config.Watchdog
	c.holdFor(c.acquire(name, lease, true, func() (holdfast.Hold, error) {
		return c.quorumLock(name).Lock(c.worker.ctx, holdfast.WithLease(lease), holdfast.WithWait(lease/8))
	}), lease)
}

// quorumLock returns a quorum lock with one member on each server.
func (c *caller) quorumLock(name string) holdfast.Lock {
	var members []holdfast.Lock
	for i, client := range c.worker.clients {
		members = append(members, client.RLock(memberName(name, i)))
	}
	return c.worker.client.RedLock(members...)
}

// memberName returns the name of a quorum lock's member. It differs on each server,
// because a history identifies locks only by name.
func memberName(name string, server int) string { return fmt.Sprintf("%s@%d", name, server) }
