package engine

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// This file has the rule for a waiter that is running out of time.
//
// If callers with a limited wait arrive faster than they are served, the first waiter is
// always about to give up. A notification reaches it too late, and by the time that it has
// left the queue, the next waiter is just as late. The lock would stay free for as long as
// the overload lasts.
//
// A waiter is therefore late once it has only about two round trips left, and a late
// waiter gives way to all others:
//
//   - If later callers follow it in its local wait queue, the next one becomes the head.
//     It usually inherits the entry in the advisory queue, which needs no request.
//   - Otherwise it makes a last attempt, which either acquires the lock or leaves the
//     advisory or fair queue. The two must be atomic. If the waiter left after a failed
//     attempt, it would be first in the queue while the attempts of the others fail.
//
// A waiter that is alone keeps waiting. One that has given way fails when its wait ends.
//
// Exclusion does not depend on this rule. A last attempt acquires through the lock type's
// unchanged script, and is resent and rolled back like any other attempt.

// maxTimerSlack limits the time that a waiter allows for a late timer or goroutine.
const maxTimerSlack = 10 * time.Millisecond

// never is a delay that does not end.
const never time.Duration = 1<<63 - 1

// A timeliness is the state of a waiter under this rule.
type timeliness uint8

const (
	inTime  timeliness = iota
	late               // each of its attempts is a last attempt
	gaveWay            // it makes no more attempts
)

// resumeAfter puts a late waiter back in time if its attempt has met a grace period, which moves
// the end of its wait.
func (t *timeliness) resumeAfter(err error) {
	if *t != late {
		return
	}
	if grace := script.GraceOf(err); grace != nil {
		*t = inTime
	}
}

// untilLate returns how soon a waiter becomes late that has already waited for the given
// time. It needs one round trip for an attempt that may be in flight, and one for the last
// attempt.
func (a *acquisition) untilLate(waited time.Duration) time.Duration {
	deadline, limited := a.waitCtx.Deadline()
	if !limited {
		return never
	}
	left, reserve := time.Until(deadline), a.policy.Reserve
	roundTrip, slack := a.backend.Sender.RoundTrip(a.lock.resource.Key), min(waited/10+(left-reserve)/10, maxTimerSlack)
	if a.policy.AmongSingles {
		// Under overload, turns go to the waiters that stay longest. This one therefore takes
		// its reserve from the part of the margin that is rarely needed.
		reserve = max(reserve-roundTrip-slack/2, 0)
	}
	return left - reserve - 2*roundTrip - slack
}

// sitOut blocks a waiter that has given way, because a call never fails before its wait
// has ended.
func (a *acquisition) sitOut(w waiter) error {
	a.limit.IgnoreGrace()
	w.leave(nil)
	select {
	case <-a.waitCtx.Done():
	case <-a.backend.Closed:
	}
	return a.waitError(w.lastOutcome())
}
