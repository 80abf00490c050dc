package main

import (
	"context"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
)

// handoffLocks has a lock for each of a worker's callers. The two callers of the first
// also hand it off locally.
var handoffLocks = []string{"handoff:0", "handoff:0", "handoff:polled", "handoff:write", "handoff:write-read"}

// handoffWorkload contends for one of handoffLocks with renewed leases, short holds and
// no pauses, so that most holds come by direct handoff.
func handoffWorkload(c *caller) {
	w := c.worker
	e := event{Lock: handoffLocks[c.index%len(handoffLocks)]}
	var lock holdfast.Lock = w.client.RLock(e.Lock)
	switch {
	case e.Lock == "handoff:polled" && c.chance(0.001): // it pauses grants
		e.Polls = true
		lock = w.client.RLock(e.Lock,
			holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(20 * time.Millisecond) }))
	case e.Lock == "handoff:write-read" && c.chance(0.05):
		e.Reads, lock = true, w.client.ReadWriteLock(e.Lock).ReadLock()
	case strings.HasPrefix(e.Lock, "handoff:write"):
		lock = w.client.ReadWriteLock(e.Lock).WriteLock()
	}
	timeout, d := 20*time.Second, c.between(0, 4*time.Millisecond)
	if c.chance(0.1) { // giving up races with a grant
		timeout = c.between(time.Millisecond, 80*time.Millisecond)
	}
	if c.chance(0.05) { // long enough for the first renewal
		d = c.between(8*time.Millisecond, 30*time.Millisecond)
	}
	c.holdFor(c.acquireWith(e, func() (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(w.ctx, timeout)
		defer cancel()
		return lock.Lock(ctx)
	}), d)
}
