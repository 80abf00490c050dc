package backend

import (
	"sync"
	"time"
)

// A Tally counts what is under way, so that Close can wait for it for a while.
type PendingCounter struct {
	mu   sync.Mutex
	n    int
	zero chan struct{} // closed at zero; nil while nobody waits
}

// Add counts one in.
func (t *PendingCounter) Add() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n++
}

// Remove counts one out.
func (t *PendingCounter) Remove() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n--
	if t.n == 0 && t.zero != nil {
		close(t.zero)
		t.zero = nil
	}
}

// wait tells whether the count reached zero in time.
func (t *PendingCounter) wait(limit time.Duration) bool {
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
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-zero:
		return true
	case <-timer.C:
		return false
	}
}
