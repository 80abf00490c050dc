package waitline

import "time"

// This file has the one exception to the order of arrival.
//
// Requests usually end through their contexts, which stops their work too. If a lock is
// overloaded, its oldest waiter is always about to end, so no request would be completed. A
// cancellation is not announced, but the requests for one lock tend to have the same
// timeout. A queue therefore remembers the age at which its oldest request last timed out.
// Waiters near that age are at risk, and let the newest one go first. This is a bounded
// form of adaptive LIFO (Maurer, "Fail at Scale", 2015).
//
// A waiter that is passed over keeps its position, and is served if no newer one is left. If
// it is more patient than expected, it soon is too old to be at risk, and is first again.
// overload.go has when the rule starts and ends.

// atRisk reports whether w will probably time out before it could finish. The lower bound
// leaves half of a request's time for its work.
func (q *Queue[H]) atRisk(w *Waiter[H]) bool {
	if !w.cancelable || !q.covers(w) {
		return false
	}
	age := w.age()
	return q.overload.timeout/2 < age && !q.overload.isOutlived(age)
}

// covers reports whether the rule applies to w; see overload.
func (q *Queue[H]) covers(w *Waiter[H]) bool { return w.since.Before(q.overload.until) }

// age returns how long the waiter's call has waited, in this queue and in others.
func (w *Waiter[H]) age() time.Duration {
	if w.since.IsZero() {
		return w.earlierWait
	}
	return w.earlierWait + time.Since(w.since)
}

// RecordTimeout records that the request of w has ended while it waited, by cancellation or
// else by its deadline. Only the oldest waiter sets the expected age, because the lock would
// not have gone to another one. No turn was wasted, so this does not start the rule.
func (w *Waiter[H]) RecordTimeout(canceled bool) {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	q := w.Queue
	if w != q.oldest() || w.since.IsZero() {
		return
	}
	q.overload.forgetIfOld()
	q.overload.expect(w.age())
	if !q.covers(w) {
		q.overload.spend(1)
	}
	if canceled {
		q.overload.cancellations = areTimeouts
	}
}

// RecordTurn records how the request of w fared after its turn had come. w may have left its
// queue. ago is the time since the request ended, if it has.
func (w *Waiter[H]) RecordTurn(turn Turn, ago time.Duration) {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	name := w.Queue.name
	q := w.queues.byName[name]
	if q == nil {
		q = &Queue[H]{overload: w.queues.overloads.take(name)}
		defer func() { w.queues.overloads.put(name, q.overload) }()
	}
	o, age := &q.overload, w.age()-ago
	o.forgetIfOld()
	switch {
	case q.covers(w):
		o.checkExpectation(turn, age)
	case o.isWasted(turn):
		o.expect(age)
		o.spend(wasteCost)
		if w.detached { // it wastes a whole turn, whereas other work stops halfway on average
			o.spend(wasteCost)
		}
		if o.credit == minCredit {
			o.renew(time.Now())
			q.firstUncovered = nil
		}
	case o.credit < creditPerWaiter*q.length:
		o.credit++
	}
}

// oldest returns the waiter that joined first. Only the front can be out of order.
func (q *Queue[H]) oldest() *Waiter[H] {
	front := q.waiters.Front()
	if next := front.node.Next(); next != nil && next.number < front.number {
		return next
	}
	return front
}

// substitute returns the waiter that should go before w, or nil. In an outage there is
// none, because a head that became a follower would restart its retry policy.
func (q *Queue[H]) substitute(w *Waiter[H]) *Waiter[H] {
	if w.admitted || q.lastErr != nil || !q.atRisk(w) {
		return nil
	}
	// Once the rule has ended, new waiters are served in order, or they would grow old too.
	if next := q.firstUncovered; next != nil && !q.covers(next) && !next.admitted && next.demand == w.demand {
		return next
	}
	newest := q.waiters.Back()
	for newest.admitted {
		newest = newest.node.Prev()
	}
	if newest.demand != w.demand || newest.age() > q.overload.timeout/2 {
		return nil
	}
	return newest
}

// reorder puts the front back into the order of arrival, and its substitute in its place.
// It does nothing if there is none.
func (q *Queue[H]) reorder() {
	front := q.waiters.Front()
	substitute := q.substitute(front)
	if substitute == nil {
		return
	}
	q.unlinkUncovered(substitute)
	before := front
	for next := front.node.Next(); next != nil && next.number < front.number; next = next.node.Next() {
		before = next
	}
	q.waiters.MoveAfter(&front.node, &before.node)
	q.waiters.MoveAfter(&substitute.node, nil)
}

// unlinkUncovered updates firstUncovered before w leaves its position.
func (q *Queue[H]) unlinkUncovered(w *Waiter[H]) {
	if w == q.firstUncovered {
		q.firstUncovered = w.node.Next()
	}
}

// ShouldYield reports whether the head is at risk, and a newer waiter can replace it.
func (w *Waiter[H]) ShouldYield() bool {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	return w.Queue.substitute(w) != nil
}

// Yield replaces the head if ShouldYield still applies, and returns its role. Its handoff
// must be disabled.
func (w *Waiter[H]) Yield() Role {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	w.Queue.reorder()
	w.Queue.waiters.Front().promote()
	return w.role()
}

// Overtook returns the age of the oldest waiter if w, the head, was moved ahead of it, or else 0.
func (w *Waiter[H]) Overtook() time.Duration {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	if oldest := w.Queue.oldest(); oldest != w {
		return oldest.age()
	}
	return 0
}
