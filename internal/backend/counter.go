package backend

import (
	"sync"
	"time"
)

// A PendingCounter counts operations in progress, so that Close can wait for them with a
// timeout.
type PendingCounter struct {
	mu   sync.Mutex
	n    int
	zero chan struct{} // closed when n reaches 0; nil until wait needs it
}

// Add registers an operation.
func (c *PendingCounter) Add() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
}

// Remove records that an operation has finished.
func (c *PendingCounter) Remove() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n--
	if c.n == 0 && c.zero != nil {
		close(c.zero)
		c.zero = nil
	}
}

// wait reports whether the count reached zero within timeout.
func (c *PendingCounter) wait(timeout time.Duration) bool {
	c.mu.Lock()
	if c.n == 0 {
		c.mu.Unlock()
		return true
	}
	if c.zero == nil {
		c.zero = make(chan struct{})
	}
	zero := c.zero
	c.mu.Unlock()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-zero:
		return true
	case <-timer.C:
		return false
	}
}
