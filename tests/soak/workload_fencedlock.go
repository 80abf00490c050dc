package main

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// fencedWorkload acquires a fenced lock and records its token. Redis retains the last
// token only briefly, so tokens must also increase without it.
func fencedWorkload(c *caller) {
	name := fmt.Sprintf("fenced:%d", c.rng.IntN(2))
	lock := c.worker.client.FencedLock(name, holdfast.WithTokenRetention(20*time.Millisecond))
	h := c.acquire(name, 0, false, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(c.worker.ctx, 20*time.Second)
		defer cancel()
		return lock.Lock(ctx)
	})
	if h == nil {
		return
	}
	token, _ := lock.Token(h.hold.Context(context.Background()))
	h.record(event{Kind: kindToken, Value: token})
	c.holdFor(h, c.holdTime())
	c.pause(c.between(0, 50*time.Millisecond))
}
