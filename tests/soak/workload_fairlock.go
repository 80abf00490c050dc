package main

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// waiterLease is how long a dead waiter of a fair lock keeps its queue entry.
const waiterLease = 4 * time.Second

// fairWorkload waits for a fair lock. One caller in ten gives up quickly.
func fairWorkload(c *caller) {
	name := fmt.Sprintf("fair:%d", c.index%2)
	timeout := 30 * time.Second
	if c.chance(0.1) {
		timeout = c.between(time.Millisecond, 30*time.Millisecond)
	}
	h := c.acquire(name, 0, false, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(c.worker.ctx, timeout)
		defer cancel()
		return c.worker.client.FairLock(name, holdfast.WithWaiterLease(waiterLease)).Lock(ctx)
	})
	c.holdFor(h, c.between(0, 5*time.Millisecond))
	c.pause(c.between(0, 10*time.Millisecond))
}
