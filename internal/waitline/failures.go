package waitline

import "time"

// This file lets followers run their retry policies on the failed attempts of the head,
// and lets them interrupt its long pauses.

// A Failure is a failed attempt that counts for the followers too.
type Failure struct {
	Err error
	At  time.Time
}

// shareInterval is the minimum interval between two failures that a queue shares. Sharing
// visits every waiter, and a queue whose heads keep giving up fails as often as callers
// arrive.
const shareInterval = 10 * time.Millisecond

// ShareFailure records that an attempt has failed, and wakes the followers whose pause
// has ended.
func (w *Waiter[H]) ShareFailure(err error) {
	now := time.Now()
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	q := w.Queue
	if q.failure != nil && now.Sub(q.failure.At) < shareInterval {
		return
	}
	q.failure = &Failure{err, now}
	for other := q.waiters.Front(); other != nil; other = other.node.Next() {
		if other.role() == Follower && !now.Before(other.pauseEnd) {
			other.failure = q.failure
			other.promote()
		}
	}
}

// TakeFailure returns the failure that was shared with w since the previous call, or nil.
// recovered reports whether the outage of the earlier failures has ended.
func (w *Waiter[H]) TakeFailure() (f *Failure, recovered bool) {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	f, recovered = w.failure, w.recovered
	w.failure, w.recovered = nil, false
	return f, recovered
}

// Pause makes w ignore the failures before end.
func (w *Waiter[H]) Pause(end time.Time) {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	w.pauseEnd, w.failure = end, nil
}

// Shared returns a channel that is closed as soon as w is not the only waiter in its queue.
func (w *Waiter[H]) Shared() <-chan struct{} {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	q, shared := w.Queue, make(chan struct{})
	if q.shared = shared; q.length > 1 {
		q.notifyShared()
	}
	return shared
}

// notifyShared closes the channel that Shared returned, if any. Queues.mu must be held.
func (q *Queue[H]) notifyShared() {
	if q.shared != nil {
		close(q.shared)
		q.shared = nil
	}
}

// endFailures records that the lock was acquired or found busy. Queues.mu must be held.
func (q *Queue[H]) endFailures() {
	if q.failure == nil {
		return
	}
	q.failure = nil
	for w := q.waiters.Front(); w != nil; w = w.node.Next() {
		w.failure, w.recovered, w.pauseEnd = nil, true, time.Time{}
	}
}
