// Package waitline queues the callers of one client that wait for the same lock. It knows neither Redis nor holds.
//
// Only the caller at the head asks Redis, the others sleep until they are the head. So a release costs each client one
// question, however many callers wait.
//
// While the head sleeps, another caller of the client may hand the lock over to it, without asking Redis:
//
//	closed --Open--> open --Choose--> chosen --one value on Given--> closed
//	   ^               |
//	   +----Close------+
package waitline

import (
	"sync"
	"time"
)

// A Subscription wakes the head when the lock may be free.
type Subscription interface {
	Wake() <-chan struct{}
	Err() error
	Close()
}

// A Caller can be handed a lock: H is a hold of it.
type Successor[H any] interface {
	// Inherit makes the caller's hold of the one before. The zero value is none: the caller has stopped waiting, or that
	// hold cannot be handed over any more.
	AcceptHandoff(before H) H
}

// Lines are the lines of one client, one for each lock that somebody waits for. All methods may be called at once.
type Queues[H comparable] struct {
	mu sync.Mutex
	m  map[Name]*Queue[H]
}

// A Name names a line: the key of a lock, and the side on which its callers want it, if it has several: who reads does not wait
// behind who writes.
type Name struct {
	Key  string
	Side Side
}

// A Side is one of several on which a lock can be wanted; "" where there is only one.
type Side string

// A Line is the queue before one lock, and what its waiters know about the lock. It exists while somebody waits.
type Queue[H comparable] struct {
	name       Name
	head, tail *Waiter[H] // guarded by Lines.mu

	// Sub and BusyUntil belong to the head, and pass to the next waiter with its place.
	Sub       Subscription // nil until the lock was found busy
	BusyUntil time.Time    // another owner has the lock until then, unless a message comes; zero: ask Redis

	busyAt  time.Time // when Redis last said that another owner had the lock; zero: its last answer was another one. Guarded by Lines.mu
	until   time.Time // when that owner's lease is over; zero: it has none. Guarded by Lines.mu
	refusal error     // what Redis said instead; guarded by Lines.mu
}

// A Waiter is one caller in a line.
type Waiter[H comparable] struct {
	Queue      *Queue[H]
	BecameHead chan struct{} // closed when the waiter has become the head; nil if it was from the start
	Handoff    chan H        // capacity 1; made when the waiter may be handed the lock for the first time
	Dismissed  bool          // it was let out of the line, see LetOut. Written before Head is closed

	caller     Successor[H] // nil: it is handed nothing
	prev, next *Waiter[H]   // guarded by Lines.mu
	offer      offer        // guarded by Lines.mu
	since      time.Time    // when it began to wait; zero: it has not. Guarded by Lines.mu
}

// An offer says whether a waiter can be handed the lock.
type offer uint8

const (
	closed offer = iota // it is not the head, or asks Redis
	open                // it sleeps
	chosen              // it gets exactly one value on Given, and waits for that without a limit
)

// Join puts a caller at the end of a line. The lock is handed over to c, unless that is nil.
func (ls *Queues[H]) Join(name Name, c Successor[H]) *Waiter[H] {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.m[name]
	if l == nil {
		if ls.m == nil {
			ls.m = map[Name]*Queue[H]{}
		}
		first := &struct { // in one piece: mostly nobody else comes
			l Queue[H]
			w Waiter[H]
		}{l: Queue[H]{name: name}}
		l, first.w.Queue, first.w.caller = &first.l, &first.l, c
		l.head, l.tail = &first.w, &first.w
		ls.m[name] = l
		return l.head
	}
	w := &Waiter[H]{Queue: l, prev: l.tail, caller: c}
	l.tail = w
	w.prev.next = w
	w.BecameHead = make(chan struct{})
	return w
}

// Leave takes a waiter out of its line, wherever it stands. If it was the head, the next one is now, whether the one that
// leaves had noticed or not: no place is ever lost. wasChosen: it must still receive from Given.
func (ls *Queues[H]) Leave(w *Waiter[H]) (wasChosen bool) {
	ls.mu.Lock()
	if w.Dismissed {
		ls.mu.Unlock()
		return false
	}
	l, was := w.Queue, w.offer
	w.offer = closed
	if w.next != nil {
		w.next.prev = w.prev
	} else {
		l.tail = w.prev
	}
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		l.head = w.next
		if w.next != nil {
			if !l.BusyUntil.IsZero() {
				w.next.open() // it will sleep, and need not have woken up for that
			}
			close(w.next.BecameHead)
		}
	}
	w.prev, w.next = nil, nil // or the line would keep all that ever stood in it
	var unused Subscription
	if l.head == nil {
		delete(ls.m, l.name)
		unused = l.Sub
	}
	ls.mu.Unlock()
	if unused != nil {
		unused.Close()
	}
	return was == chosen
}

// LetOut ends the line behind its head: all others have Head closed, and ask Redis at once, each by itself. Who has to wait then
// joins a line again.
func (ls *Queues[H]) DismissFollowers(head *Waiter[H]) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := head.Queue
	for w := head.next; w != nil; w = w.next {
		w.Dismissed = true
		close(w.BecameHead)
	}
	head.next, l.tail = nil, head
}

// Wait takes note that a caller has to wait.
func (ls *Queues[H]) MarkWaiting(w *Waiter[H]) { ls.MarkWaitingSince(w, time.Now()) }

// WaitSince is Wait for one that has waited since then already, in another line.
func (ls *Queues[H]) MarkWaitingSince(w *Waiter[H], since time.Time) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if w.since.IsZero() {
		w.since = since
	}
}

// Oldest is since when the one has waited that has done so longest; zero: nobody in the line has.
func (ls *Queues[H]) OldestWait(l *Queue[H]) (since time.Time) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for w := l.head; w != nil; w = w.next {
		if since.IsZero() || !w.since.IsZero() && w.since.Before(since) {
			since = w.since
		}
	}
	return since
}

// A Wait is what a line tells of itself.
type WaitInfo struct {
	Key     string
	Since   time.Time // when its head began to wait
	Callers int
}

// Waits are the lines in which somebody waits, by the keys of their locks.
func (ls *Queues[H]) Snapshot() map[string]WaitInfo {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	waits := map[string]WaitInfo{}
	for name, l := range ls.m {
		if l.head.since.IsZero() {
			continue // it asks, and is mostly gone at once
		}
		wait, also := waits[name.Key] // on another side
		if !also || l.head.since.Before(wait.Since) {
			wait.Key, wait.Since = name.Key, l.head.since
		}
		for w := l.head; w != nil; w = w.next {
			wait.Callers++
		}
		waits[name.Key] = wait
	}
	return waits
}

// Learn keeps the last answer of Redis: another owner has the lock, until then if it has a lease; or a refusal, or neither.
func (ls *Queues[H]) RecordOutcome(l *Queue[H], busy bool, until time.Time, refusal error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.busyAt = time.Time{}
	if busy {
		l.busyAt, l.until = time.Now(), until
	}
	l.refusal = refusal
}

// Learned is the last answer of Redis: when another owner had the lock, if it was that, and until when; or else a refusal.
func (ls *Queues[H]) LastOutcome(l *Queue[H]) (busyAt, busyUntil time.Time, refusal error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return l.busyAt, l.until, l.refusal
}

// Open lets the head be handed the lock from now on.
func (ls *Queues[H]) EnableHandoff(w *Waiter[H]) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	w.open()
}

// Close ends that. wasChosen: it must still receive from Given.
func (ls *Queues[H]) DisableHandoff(w *Waiter[H]) (wasChosen bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	wasChosen = w.offer == chosen
	w.offer = closed
	return wasChosen
}

// IsOpen tells whether the head of a line can be handed the lock.
func (ls *Queues[H]) AcceptsHandoff(name Name) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.m[name]
	return l != nil && l.head.offer == open
}

// HandOver gives the head of a line what it inherits, if it can be handed the lock, and tells whether that was a hold.
func (ls *Queues[H]) HandOff(name Name, before H) bool {
	ls.mu.Lock()
	var w *Waiter[H]
	if l := ls.m[name]; l != nil && l.head.offer == open {
		w = l.head
		w.offer = chosen
	}
	ls.mu.Unlock()
	if w == nil {
		return false
	}
	var next, none H
	defer func() { w.Handoff <- next }() // whatever happens: it waits for that
	next = w.caller.AcceptHandoff(before)
	return next != none
}

// open is Lines.Open under Lines.mu.
func (w *Waiter[H]) open() {
	if w.caller == nil || w.offer == chosen {
		return
	}
	if w.Handoff == nil {
		w.Handoff = make(chan H, 1)
	}
	w.offer = open
}
