package watchdog

import (
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/linked"
	"github.com/holdfast-go/holdfast/internal/script"
)

// A Lease is something that the watchdog renews until a deadline, typically one owner's
// hold of one lock in Redis.
type Lease interface {
	// Renewal returns the operation to send now. If the operation has no keys, nothing is
	// sent, which suits a lease that is no longer needed. Renewal may call Put and
	// Remove.
	Renewal() script.Op
	// Renewed receives the outcome of one attempt, successful or not, and the time at
	// which the attempt was sent. It may call Put and Remove.
	Renewed(reply script.Reply, sent time.Time)
	// Lapsed reports that the deadline has passed. It is called once for each deadline
	// that was neither changed by Put nor canceled by Remove or Close. The entry has
	// already been removed.
	Lapsed()
}

// A Schedule specifies when a lease is renewed and when it expires.
type Schedule struct {
	// RenewAt is the time of the next renewal. If it is zero, the lease is not renewed
	// and only its deadline is monitored.
	RenewAt time.Time
	// Retry is the interval between attempts until the lease calls Put or Remove. An
	// interval below 1 ms is treated as 1 ms.
	Retry time.Duration
	// Deadline is the time at which the entry is removed and Lapsed is called.
	Deadline time.Time
}

// Send sends operations to one server as a single call. It must not block.
//
// If the call finishes, Send's implementation calls onReplies with one reply per
// operation, usually on another goroutine and possibly before Send returns. The watchdog
// tolerates a call that never finishes. The returned function reports whether it is too
// early to retry the call, given the time that is left until the lease's deadline.
type Send func(
	ops []script.Op, onReplies func(replies []script.Reply, sent time.Time),
) (onSchedule func(left time.Duration) bool)

// A Watchdog renews leases and monitors their deadlines. It is safe for concurrent use.
type Watchdog struct {
	send     Send
	serverOf func(key string) string
	epoch    time.Time // the origin of every instant

	mu      sync.Mutex
	heap    entryHeap
	entries linked.List[Entry] // those of heap in a stable order, and the cursors of All
	wakeAt  instant            // when the goroutine is next due to run
	started bool
	closed  bool

	wake    chan struct{} // capacity 1; signals that wakeAt has moved earlier
	stop    chan struct{}
	stopped chan struct{}
}

// New returns a Watchdog that sends renewals with send. The serverOf function identifies
// the server of a key and must not block. The Watchdog starts its goroutine with the
// first Put.
func New(send Send, serverOf func(key string) string) *Watchdog {
	return &Watchdog{
		send:     send,
		serverOf: serverOf,
		epoch:    time.Now(),
		wake:     make(chan struct{}, 1),
		stop:     make(chan struct{}),
		stopped:  make(chan struct{}),
	}
}

func (w *Watchdog) now() instant { return instant(time.Since(w.epoch)) }

// Put adds an entry or replaces its schedule. The caller must pass the same l until the
// entry is removed. After Close, Put does nothing.
func (w *Watchdog) Put(e *Entry, l Lease, s Schedule) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	if e.index == 0 {
		e.lease = l
		e.generation++
		w.entries.PushBack(e, &e.node)
	}
	e.puts++
	e.attempted = false
	e.renewAt, e.deadline, e.retry = never, instant(s.Deadline.Sub(w.epoch)), s.Retry
	if !s.RenewAt.IsZero() {
		e.renewAt = instant(s.RenewAt.Sub(w.epoch))
	}
	at := w.heap.fix(e)
	switch {
	case !w.started:
		w.started = true
		w.wakeAt = at
		go w.run() // stopped by Close
	case at < w.wakeAt:
		// Wake the goroutine only if it would otherwise run too late, so that acquiring
		// and immediately releasing a lock does not cost a wake-up.
		w.wakeAt = at
		w.signal()
	}
}

// Remove removes an entry. Afterwards no renewal is started for it, Lapsed is not called,
// and replies to earlier renewals are discarded. Remove does not interrupt or wait for a
// call of a Lease method that is already in progress. Removing an entry that is not
// scheduled does nothing.
func (w *Watchdog) Remove(e *Entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e.index > 0 {
		w.remove(e)
	}
}

// remove removes a scheduled entry. w.mu must be held.
func (w *Watchdog) remove(e *Entry) {
	w.heap.remove(e)
	w.entries.Remove(&e.node)
}

// Len returns the number of scheduled leases.
func (w *Watchdog) Len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.heap.size
}

// DueSince returns when the oldest renewal or deadline that the watchdog has yet to process
// was due, or the current time if it is not behind.
func (w *Watchdog) DueSince() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := w.now()
	if w.heap.size > 0 {
		at = min(at, w.heap.node(0).at)
	}
	return w.epoch.Add(time.Duration(at))
}

// Close removes all entries, stops the goroutine and waits for it to exit. Replies that
// arrive later are discarded.
//
// Close blocks while the goroutine is running a Lease method. To avoid a deadlock, do not
// call it from such a method or while holding a mutex that one acquires.
func (w *Watchdog) Close() {
	w.mu.Lock()
	closed, started := w.closed, w.started
	w.closed = true
	for n := w.heap.size; n > 0; n-- {
		w.remove(w.heap.node(n - 1).entry)
	}
	w.heap = entryHeap{}
	w.mu.Unlock()
	if !closed {
		close(w.stop)
	}
	if started {
		<-w.stopped
	}
}

func (w *Watchdog) signal() {
	select {
	case w.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}
