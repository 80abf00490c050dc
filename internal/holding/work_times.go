package holding

import (
	"hash/maphash"
	"sync"
	"time"
)

// The default lock delays.
const (
	longDelay  = 500 * time.Millisecond
	shortDelay = 100 * time.Millisecond // or less, if a lock's work is known to be short
	leastDelay = 20 * time.Millisecond
)

const (
	// contendedWait is the shortest wait after which the length of the work is recorded.
	// Calls that wait less take no mutex and use no memory.
	contendedWait = 10 * time.Millisecond
	// maxWorkTimes limits the number of locks that a client remembers.
	maxWorkTimes = 1024
	// workTimeDecay is the number of short pieces of work that reduce an estimate to about a third.
	workTimeDecay = 32
)

// WorkTimes chooses the default lock delay from how long the work under a client's contended
// locks takes. The zero value is ready for use, and is safe for concurrent use.
//
// A call that waited for longer than it worked was probably interrupted because its lock is
// overloaded. Such calls are frequent, and the long delay would leave the lock idle most of
// the time. Their delay is twice the longest recent work, which includes its writes, but at
// most shortDelay. A longer one halves the throughput of an overloaded lock with slow work. The
// estimate starts at half of shortDelay and falls slowly, so that a few quick calls do not
// hide slow ones.
type WorkTimes struct {
	mu      sync.Mutex
	longest map[uint64]time.Duration // by the hash of a lock's name, which may be long
}

// WorkTimes returns the lengths of the work under the client's locks.
func (c *Client) WorkTimes() *WorkTimes { return &c.workTimes }

var nameSeed = maphash.MakeSeed()

// Record notes that a call has completed its work.
func (w *WorkTimes) Record(name string, waited, worked time.Duration) {
	if waited < contendedWait {
		return
	}
	key := maphash.String(nameSeed, name)
	w.mu.Lock()
	defer w.mu.Unlock()
	longest := w.estimate(key)
	if w.longest == nil || len(w.longest) > maxWorkTimes {
		w.longest = map[uint64]time.Duration{}
	}
	w.longest[key] = min(max(worked, longest-longest/workTimeDecay), longDelay)
}

// estimate returns the longest recent work of a lock. w.mu must be held.
func (w *WorkTimes) estimate(key uint64) time.Duration {
	if longest, known := w.longest[key]; known {
		return longest
	}
	return shortDelay / 2
}

// LockDelay returns the delay for a call whose work was interrupted.
func (w *WorkTimes) LockDelay(name string, waited, worked time.Duration) time.Duration {
	if waited <= worked {
		return longDelay
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	longest := w.estimate(maphash.String(nameSeed, name))
	if worked > longest { // the estimate does not apply to this work
		return shortDelay
	}
	return min(max(2*longest, leastDelay), shortDelay)
}
