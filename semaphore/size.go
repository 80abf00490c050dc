package semaphore

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"
)

// This file reports a semaphore whose size differs from WithInitialPermits. Computing the
// size takes Redis extra work, so the acquire script does it only until the client has
// compared the two numbers once.

const (
	// maxSizeRequests is how many calls of a client request a size per second. Without
	// it, every call of a first burst would make Redis add up the holders before it.
	maxSizeRequests = 10
	// maxSizeLogs is how many differing sizes a client logs per minute. A program with a
	// semaphore per customer may have thousands.
	maxSizeLogs = 10
)

// sizeChecks remembers which semaphores a client has compared.
type sizeChecks struct {
	// A semaphore's hash selects a slot and replaces the hash that is there. The memory
	// is therefore fixed, and a semaphore that was replaced is compared again.
	compared [512]atomic.Uint64

	mu             sync.Mutex
	requests, logs rateWindow
}

// A rateWindow counts the events of the current period.
type rateWindow struct {
	start time.Time
	count int
}

// allow counts an event and returns true, unless the period already has limit events.
func (w *rateWindow) allow(limit int, period time.Duration) bool {
	if now := time.Now(); now.Sub(w.start) >= period {
		*w = rateWindow{start: now}
	}
	if w.count == limit {
		return false
	}
	w.count++
	return true
}

var sizeSeed = maphash.MakeSeed()

func (c *sizeChecks) slot(key string, initial int) (slot *atomic.Uint64, hash uint64) {
	hash = maphash.String(sizeSeed, key) + uint64(initial)
	return &c.compared[hash%uint64(len(c.compared))], hash
}

// mayLog reports whether the rate limit allows a message, and if so records the semaphore
// as compared. Of several concurrent calls for one semaphore, only one succeeds.
func (c *sizeChecks) mayLog(slot *atomic.Uint64, hash uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slot.Load() == hash || !c.logs.allow(maxSizeLogs, time.Minute) {
		return false
	}
	slot.Store(hash)
	return true
}

// needsSize reports whether an acquire should request the size of the semaphore at key,
// to compare it with initial.
func (c *sizeChecks) needsSize(key string, initial int) bool {
	if slot, hash := c.slot(key, initial); slot.Load() == hash {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requests.allow(maxSizeRequests, time.Second)
}

// compareSize logs a size that differs from the initial permits. size is the number of
// free permits plus those of the recorded holders.
func (p *pool) compareSize(size int64) {
	checks, initial := &p.client.sizeChecks, p.options.InitialPermits
	slot, hash := checks.slot(p.key, initial)
	if size == int64(initial) {
		slot.Store(hash)
		return
	}
	if !checks.mayLog(slot, hash) {
		return
	}
	message := "the semaphore's size differs from WithInitialPermits, which does not resize it"
	if p.weighted == 1 && size < int64(initial) { // Redisson does not record the holders of a Semaphore
		message = "the semaphore is smaller than WithInitialPermits, unless Java processes hold the missing permits"
	}
	p.engine.Warn(message, "lock", p.name, "size", size, "initial_permits", initial)
}
