// Package waitline implements local wait queues: the callers of one client that wait for
// the same lock. It has no knowledge of Redis or of holds.
//
// Only the caller at the head of a queue contacts Redis; the others sleep until they
// become the head. A release therefore costs each client at most one request, however
// many of its callers are waiting.
//
// While the head sleeps, a holder in the same client may hand the lock off to it without
// contacting Redis. The head calls EnableHandoff before it sleeps and DisableHandoff when
// it wakes. If HandOff selects it in between, it receives exactly one value on
// Waiter.Handoff, and must wait for that value even if it is giving up. If the lock is
// known to be busy, Leave enables the handoff for the next head in advance.
package waitline

import (
	"sync"
	"time"
)

// A Subscription wakes the head of a queue when the lock may be free.
type Subscription interface {
	Wake() <-chan struct{}
	Payload() string
	Err() error
	Close()
	CloseNow()
}

// A Successor is a waiter that can receive a local handoff. H is the type of a hold.
type Successor[H any] interface {
	// AcceptHandoff creates the waiter's hold from the previous one. It runs on the
	// goroutine of the previous holder. It returns the zero value if the waiter has given
	// up or the handoff is no longer possible.
	AcceptHandoff(previous H) H
}

// Queues are the wait queues of one client, one for each lock that has waiters. The zero
// value is ready to use, and its methods are safe for concurrent use.
type Queues[H comparable] struct {
	mu     sync.Mutex
	queues map[Name]*Queue[H]
}

// A Name identifies a queue by the lock's key and side, so that readers do not wait
// behind writers.
type Name struct {
	Key  string
	Side Side
}

// A Side is one of several ways to hold a lock, such as reading or writing. It is "" for
// a lock that has only one.
type Side string

// A Queue is the waiters for one lock and what they know about it. It exists only while
// it has waiters.
type Queue[H comparable] struct {
	name       Name
	head, tail *Waiter[H] // guarded by Queues.mu

	// Only the head accesses these four fields. The next head inherits them.
	Sub        Subscription // nil until the lock is found busy
	OwnChannel bool         // listen on the client's own channel, not the shared one
	Events     uint64       // the client's pub/sub events before the last try
	BusyUntil  time.Time    // when to retry without a notification; zero: now

	// The outcome of the head's last try, guarded by Queues.mu. busyAt is when Redis
	// replied that the lock was busy, and zero after any other outcome.
	busyAt   time.Time
	leaseEnd time.Time // when the holder's lease ends; zero if unknown
	lastErr  error     // the error, if the last try failed
}

// Side returns the side in the queue's name.
func (q *Queue[H]) Side() Side { return q.name.Side }

// A Waiter is one caller in a queue.
type Waiter[H comparable] struct {
	Queue *Queue[H]
	// BecameHead is closed when the waiter becomes the head or is dismissed. It is nil
	// for a waiter that started as the head, and the waiter may set it to nil once it has
	// seen it closed.
	BecameHead chan struct{}
	Handoff    chan H // capacity 1; made by the first enableHandoff
	Dismissed  bool   // set by DismissFollowers before BecameHead closes

	successor  Successor[H] // nil if the waiter accepts no handoff
	prev, next *Waiter[H]   // guarded by Queues.mu
	handoff    handoffState // guarded by Queues.mu
	since      time.Time    // zero until MarkWaiting; guarded by Queues.mu
}

// A handoffState is whether a waiter can receive a handoff.
type handoffState uint8

const (
	handoffDisabled handoffState = iota // not the head, or contacting Redis
	handoffEnabled                      // sleeping at the head
	handoffPending                      // will receive exactly one value on Handoff
)

// Join appends a waiter to the named queue. If successor is not nil, the waiter can
// receive a handoff.
func (qs *Queues[H]) Join(name Name, successor Successor[H]) *Waiter[H] {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.queues[name]
	if q == nil {
		if qs.queues == nil {
			qs.queues = map[Name]*Queue[H]{}
		}
		first := &struct { // one allocation for the common case of a single waiter
			q Queue[H]
			w Waiter[H]
		}{q: Queue[H]{name: name}}
		q, first.w.Queue, first.w.successor = &first.q, &first.q, successor
		q.head, q.tail = &first.w, &first.w
		qs.queues[name] = q
		return q.head
	}
	w := &Waiter[H]{Queue: q, prev: q.tail, successor: successor}
	q.tail = w
	w.prev.next = w
	w.BecameHead = make(chan struct{})
	return w
}

// Leave removes a waiter from its queue. If it was the head, the next waiter becomes the
// head, even if w had not noticed its own promotion, so no wake-up is lost. If
// handoffStarted is true, the caller must still receive from w.Handoff.
func (qs *Queues[H]) Leave(w *Waiter[H]) (handoffStarted bool) {
	qs.mu.Lock()
	if w.Dismissed {
		qs.mu.Unlock()
		return false
	}
	q, state := w.Queue, w.handoff
	w.handoff = handoffDisabled
	if w.next != nil {
		w.next.prev = w.prev
	} else {
		q.tail = w.prev
	}
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		q.head = w.next
		if w.next != nil {
			if !q.BusyUntil.IsZero() {
				// The next head would only wake up to enable the handoff and sleep again.
				w.next.enableHandoff()
			}
			close(w.next.BecameHead)
		}
	}
	w.prev, w.next = nil, nil // do not retain former waiters
	var unused Subscription
	if q.head == nil {
		delete(qs.queues, q.name)
		unused = q.Sub
	}
	qs.mu.Unlock()
	if unused != nil {
		unused.Close()
	}
	return state == handoffPending
}

// DismissFollowers removes all waiters behind the head and wakes them, so that each
// contacts Redis itself. Any that find the lock busy must join a queue again.
func (qs *Queues[H]) DismissFollowers(head *Waiter[H]) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := head.Queue
	for w := head.next; w != nil; w = w.next {
		w.Dismissed = true
		close(w.BecameHead)
	}
	head.next, q.tail = nil, head
}

// MarkWaiting records that the caller has started to wait.
func (qs *Queues[H]) MarkWaiting(w *Waiter[H]) { qs.MarkWaitingSince(w, time.Now()) }

// MarkWaitingSince is like MarkWaiting for a caller that already waited in another queue.
func (qs *Queues[H]) MarkWaitingSince(w *Waiter[H], since time.Time) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if w.since.IsZero() {
		w.since = since
	}
}

// Waited returns how long ago the caller started to wait, or 0 if it has not.
func (qs *Queues[H]) Waited(w *Waiter[H]) time.Duration {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if w.since.IsZero() {
		return 0
	}
	return time.Since(w.since)
}

// OldestWait returns the earliest time at which a caller in the queue started to wait, or
// the zero time if none has.
func (qs *Queues[H]) OldestWait(q *Queue[H]) (since time.Time) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for w := q.head; w != nil; w = w.next {
		if since.IsZero() || !w.since.IsZero() && w.since.Before(since) {
			since = w.since
		}
	}
	return since
}

// A WaitInfo summarizes the waiters for one lock.
type WaitInfo struct {
	Key     string
	Since   time.Time // when the head started to wait
	Callers int
}

// Snapshot returns a summary of the waiting callers, by lock key.
func (qs *Queues[H]) Snapshot() map[string]WaitInfo {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	waits := map[string]WaitInfo{}
	for name, q := range qs.queues {
		if q.head.since.IsZero() {
			continue // still on its first try, which usually succeeds
		}
		wait, found := waits[name.Key] // the other side may have a queue too
		if !found || q.head.since.Before(wait.Since) {
			wait.Key, wait.Since = name.Key, q.head.since
		}
		for w := q.head; w != nil; w = w.next {
			wait.Callers++
		}
		waits[name.Key] = wait
	}
	return waits
}

// RecordOutcome stores the outcome of the head's last try for the other waiters: either
// busy, with the end of the holder's lease if known, or an error, or neither.
func (qs *Queues[H]) RecordOutcome(q *Queue[H], busy bool, until time.Time, err error) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q.busyAt = time.Time{}
	if busy {
		q.busyAt, q.leaseEnd = time.Now(), until
	}
	q.lastErr = err
}

// LastOutcome returns what RecordOutcome stored. busyAt is zero unless the lock was busy.
func (qs *Queues[H]) LastOutcome(q *Queue[H]) (busyAt, busyUntil time.Time, err error) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return q.busyAt, q.leaseEnd, q.lastErr
}

// EnableHandoff allows the head to receive a handoff.
func (qs *Queues[H]) EnableHandoff(w *Waiter[H]) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	w.enableHandoff()
}

// DisableHandoff reverses EnableHandoff. If handoffStarted is true, the caller must still
// receive from w.Handoff.
func (qs *Queues[H]) DisableHandoff(w *Waiter[H]) (handoffStarted bool) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	handoffStarted = w.handoff == handoffPending
	w.handoff = handoffDisabled
	return handoffStarted
}

// AcceptsHandoff reports whether the head of the queue can receive a handoff now.
func (qs *Queues[H]) AcceptsHandoff(name Name) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.queues[name]
	return q != nil && q.head.handoff == handoffEnabled
}

// HandOff offers the lock to the head of the queue, and reports whether it accepted. The
// head receives the result of its AcceptHandoff on Waiter.Handoff.
func (qs *Queues[H]) HandOff(name Name, previous H) bool {
	qs.mu.Lock()
	var w *Waiter[H]
	if q := qs.queues[name]; q != nil && q.head.handoff == handoffEnabled {
		w = q.head
		w.handoff = handoffPending
	}
	qs.mu.Unlock()
	if w == nil {
		return false
	}
	var next, none H
	defer func() { w.Handoff <- next }() // even on a panic: the waiter blocks on this
	next = w.successor.AcceptHandoff(previous)
	return next != none
}

// enableHandoff implements Queues.EnableHandoff. Queues.mu must be held.
func (w *Waiter[H]) enableHandoff() {
	if w.successor == nil || w.handoff == handoffPending {
		return
	}
	if w.Handoff == nil {
		w.Handoff = make(chan H, 1)
	}
	w.handoff = handoffEnabled
}
