package backend

import (
	"context"
	"sync"
	"time"
)

// WithTimeout is like context.WithTimeout, but starts the timer only when something waits
// for it. Most acquisitions end with their first reply, and the timer would be a tenth of
// their cost. If the timeout has passed and parent is done before the context is first
// used, it reports the parent's error, whichever happened first.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	c := &lazyTimeout{parent: parent, deadline: time.Now().Add(timeout)}
	return c, c.cancel
}

// A lazyTimeout stands for a context.WithDeadline that is created on first use. Deadline,
// doneUntilTick and an Err before the deadline do not count as a use.
type lazyTimeout struct {
	parent   context.Context
	deadline time.Time

	mu          sync.Mutex
	timed       context.Context // nil until start is called
	cancelTimed context.CancelFunc
	canceled    bool
}

// start returns the real context, and creates it if necessary.
func (c *lazyTimeout) start() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed == nil {
		c.timed, c.cancelTimed = context.WithDeadline(c.parent, c.deadline)
		if c.canceled {
			c.cancelTimed()
		}
	}
	return c.timed
}

func (c *lazyTimeout) cancel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.canceled = true
	if c.timed != nil {
		c.cancelTimed()
	}
}

func (c *lazyTimeout) Done() <-chan struct{} { return c.start().Done() }

// Value needs the real context, because context.Cause finds it through a value.
func (c *lazyTimeout) Value(key any) any { return c.start().Value(key) }

func (c *lazyTimeout) Deadline() (time.Time, bool) {
	if earlier, has := c.parent.Deadline(); has && earlier.Before(c.deadline) {
		return earlier, true
	}
	return c.deadline, true
}

func (c *lazyTimeout) Err() error {
	c.mu.Lock()
	untouched := c.timed == nil && !c.canceled
	c.mu.Unlock()
	if untouched && time.Until(c.deadline) > 0 && c.parent.Err() == nil {
		return nil
	}
	return c.start().Err()
}

// doneUntilTick is ctx.Done for a wait that also ends at the clock's next tick. A timeout
// that expires after that tick needs no timer yet.
func doneUntilTick(ctx context.Context) <-chan struct{} {
	if c, ok := ctx.(*lazyTimeout); ok && time.Until(c.deadline) > tickInterval {
		return c.parent.Done()
	}
	return ctx.Done()
}

// Cancelable returns the result of call, or false as soon as ctx is done. It is for code
// that ignores ctx, as go-redis does while it is blocked on a socket. call runs on its own
// goroutine until it returns.
func Cancelable[T any](ctx context.Context, call func() T) (result T, finished bool) {
	done := make(chan T, 1)
	go func() { done <- call() }()
	select {
	case result = <-done:
		return result, true
	case <-ctx.Done():
		return result, false
	}
}
