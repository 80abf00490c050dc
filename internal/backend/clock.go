package backend

import (
	"context"
	"sync"
	"time"
)

// A clock ticks for everybody who waits for an answer. Answers come within a
// millisecond, and a timer for each would cost more than the rest of the wait.
type clock struct {
	mu   sync.Mutex
	next chan struct{} // closed by the next tick; nil: nobody has asked for one
}

const tick = 250 * time.Millisecond

// tick returns a channel that is closed within a tick from now. Where ctx ends soon, it is closed as soon as another copy may
// go, or never if ctx ends before that.
func (c *clock) tick(ctx context.Context) <-chan struct{} {
	if deadline, has := ctx.Deadline(); has && time.Until(deadline) < 4*tick {
		if time.Until(deadline) <= ResendDelay {
			return nil
		}
		passed := make(chan struct{})
		time.AfterFunc(ResendDelay, func() { close(passed) })
		return passed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.next == nil {
		next := make(chan struct{})
		c.next = next
		time.AfterFunc(tick, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			close(next)
			c.next = nil
		})
	}
	return c.next
}

// Towards returns a channel that is closed when it is time to look whether a limit has passed: within a tick, and only for
// the last stretch by a timer of its own, which stop ends.
func (b *Backend) TickUntil(limit time.Time) (look <-chan struct{}, stop func()) {
	left := time.Until(limit)
	if left > tick {
		return b.clock.tick(context.Background()), func() {}
	}
	passed := make(chan struct{})
	timer := time.AfterFunc(left, func() { close(passed) })
	return passed, func() { timer.Stop() }
}
