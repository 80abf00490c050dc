package backend

import (
	"context"
	"sync"
	"time"
)

// A clock is one timer shared by all calls that wait for a reply. Replies usually arrive
// within a millisecond, and a timer for each call would cost more than the rest of the
// wait.
type clock struct {
	mu   sync.Mutex
	next chan struct{} // closed by the next tick; nil if none is scheduled
}

const tickInterval = 250 * time.Millisecond

// nextTick returns a channel that is closed within tickInterval.
//
// If ctx's deadline is near, the shared tick could leave no time for a duplicate. The
// channel is then closed after ResendDelay, or is nil if ctx expires before that.
func (c *clock) nextTick(ctx context.Context) <-chan struct{} {
	if deadline, has := ctx.Deadline(); has && time.Until(deadline) < 4*tickInterval {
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
		time.AfterFunc(tickInterval, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			close(next)
			c.next = nil
		})
	}
	return c.next
}

// TickUntil returns a channel that is closed when the caller should check whether
// deadline has passed. It uses the shared clock until the deadline is within
// tickInterval, and then a dedicated timer. The caller must call stop to release that
// timer.
func (b *Backend) TickUntil(deadline time.Time) (wake <-chan struct{}, stop func()) {
	left := time.Until(deadline)
	if left > tickInterval {
		return b.clock.nextTick(context.Background()), func() {}
	}
	passed := make(chan struct{})
	timer := time.AfterFunc(left, func() { close(passed) })
	return passed, func() { timer.Stop() }
}
