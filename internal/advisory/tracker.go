package advisory

import (
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// contendedFor is how long a client remembers that a lock is contended.
	contendedFor = 2 * time.Second

	// A failure suspends the queue for firstSuspension, because the cause may be brief,
	// such as a slot migration. Further failures double that, up to maxSuspension, unless
	// they are forgetFailuresAfter apart.
	firstSuspension     = time.Second
	maxSuspension       = time.Minute
	forgetFailuresAfter = 10 * time.Minute
)

// A Tracker decides when a client uses the advisory queue. It remembers which locks were
// recently contended, and whether the queue has recently failed. The zero value is ready
// to use, and its methods are safe for concurrent use.
type Tracker struct {
	// These flags spare an uncontended client the mutex and the clock.
	anyContended, anyFailure atomic.Bool
	entries                  atomic.Uint64 // number of entries created

	mu         sync.Mutex
	contended  map[string]time.Time // lock key -> when to forget it
	nextSweep  time.Time
	failedAt   time.Time
	suspension time.Duration // counts from failedAt
}

// NewEntry returns a new entry for the queue of the lock with the given key. counted is
// true for a semaphore. The waiter is notified on channel.
func (t *Tracker) NewEntry(key string, counted bool, demand int64, channel string) Entry {
	member := strconv.FormatInt(demand, 10) + "/" + strconv.FormatUint(t.entries.Add(1), 10) + "/" + channel
	return Entry{key: key, counted: counted, member: member}
}

// MarkContended records that other callers wait for the lock.
func (t *Tracker) MarkContended(key string) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep(now)
	if t.contended == nil {
		t.contended = map[string]time.Time{}
	}
	t.contended[key] = now.Add(contendedFor)
	t.anyContended.Store(true)
}

// Contended reports whether the lock was recently contended and the queue is usable.
func (t *Tracker) Contended(key string) bool {
	if !t.anyContended.Load() {
		return false
	}
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sweep(now)
	return now.Before(t.contended[key]) && !now.Before(t.failedAt.Add(t.suspension))
}

// sweep periodically forgets locks that are no longer contended. t.mu must be held.
func (t *Tracker) sweep(now time.Time) {
	if now.Before(t.nextSweep) {
		return
	}
	t.nextSweep = now.Add(contendedFor)
	maps.DeleteFunc(t.contended, func(_ string, until time.Time) bool { return !now.Before(until) })
	if len(t.contended) == 0 {
		t.contended = nil
		t.anyContended.Store(false)
	}
}

// Usable reports whether the queue is not suspended.
func (t *Tracker) Usable() bool {
	if !t.anyFailure.Load() {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.failedAt) < t.suspension {
		return false
	}
	t.anyFailure.Store(false)
	return true
}

// Suspend records that the queue has failed, and stops the client from using it for a
// while. It returns true once in a series of failures, when the cause has proved to be
// lasting.
func (t *Tracker) Suspend() (lasting bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch since := time.Since(t.failedAt); {
	case since < t.suspension:
		return false // the operation was sent before the suspension began
	case since > forgetFailuresAfter:
		t.suspension = firstSuspension
	default:
		t.suspension = min(2*t.suspension, maxSuspension)
	}
	t.failedAt = time.Now()
	t.anyFailure.Store(true)
	return t.suspension == 8*firstSuspension
}
