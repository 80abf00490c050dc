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
func (t *PendingCounter) Add() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n++
}

// Remove records that an operation has finished.
func (t *PendingCounter) Remove() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n--
	if t.n == 0 && t.zero != nil {
		close(t.zero)
		t.zero = nil
	}
}

// wait reports whether the count reached zero within timeout.
func (t *PendingCounter) wait(timeout time.Duration) bool {
	t.mu.Lock()
	if t.n == 0 {
		t.mu.Unlock()
		return true
	}
	if t.zero == nil {
		t.zero = make(chan struct{})
	}
	zero := t.zero
	t.mu.Unlock()
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-zero:
		return true
	case <-timer.C:
		return false
	}
}
