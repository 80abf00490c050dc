package waitline

import (
	"maps"
	"time"
)

// An overload is what a queue has learned from the requests that timed out in it. The zero
// value puts no waiter at risk.
//
// Passing over a waiter usually makes it time out, which is worthwhile only if its turn would
// have been wasted. The rule in order.go therefore starts when turns in the order of arrival
// keep being wasted. The timeouts that it causes do not show that the overload continues, so
// it covers only the waiters that join before a certain time. If the turns of later ones are
// wasted too, it applies again, for as long as the overload has already lasted. With the limit
// overloadMemory, the order is back to normal within 17 timeouts after the overload.
//
// For example, requests time out after 1 s, and a queue without credit is overloaded:
//
//	0 s  A second request times out during its hold, which starts the rule. It covers
//	     the waiters that join before 1 s. Between the ages of 0.5 s and 1.125 s, they
//	     let a newer waiter go first.
//	1 s  New waiters are served in order. If the overload is over, so is the rule.
//	2 s  One of them wastes its turn. The overload counts from -1 s, when that second
//	     request began, so the rule now applies for 3 s. Its periods grow up to 16 s.
//
// A waiter that outlasts the expected timeout by an eighth regains its place (isOutlived).
// Testing whether cancellations are timeouts (verdict) prolongs a few waits by as much.
type overload struct {
	timeout       time.Duration // the age at which requests are expected to end
	learned       time.Time     // when timeout was last set
	credit        int           // see wasteCost
	cancellations verdict
	since         time.Time // when the request began that first started the rule
	until         time.Time // waiters that join later are not covered
}

// A Turn is the state of a request at the end of its hold.
type Turn uint8

const (
	Completed        Turn = iota // the wait did not cut its work short
	TimedOut                     // it ran out of time
	Canceled                     // it may have timed out, or the caller may have finished
	CanceledByCaller             // it probably did not time out
)

// A verdict is what a queue believes about contexts that are canceled during a hold. A request
// that times out looks the same as a caller that cancels its context before it unlocks. The
// difference shows once it is passed over: only the former is canceled while it waits.
type verdict uint8

const (
	undecided   verdict = iota
	areTimeouts         // the oldest waiter was canceled
	areRoutine          // waiters have outlived the age at which holders were canceled
)

// A completed turn earns one credit, a timeout in the queue costs one, and a wasted turn costs
// several. The rule starts when a wasted turn leaves the credit at its minimum. The timeouts of
// a pool of workers come in bursts, and its standing queue has saved enough for two rounds of
// them. A queue that becomes empty loses its savings, so a sudden overload is noticed early.
const (
	wasteCost       = 4
	minCredit       = -2 * wasteCost
	creditPerWaiter = 2 * wasteCost // the upper limit
)

func (o *overload) spend(credit int) { o.credit = max(o.credit-credit, minCredit) }

func (o *overload) isWasted(turn Turn) bool {
	switch turn {
	case Canceled:
		return o.cancellations != areRoutine
	case CanceledByCaller:
		return o.cancellations == areTimeouts
	}
	return turn == TimedOut
}

// expect makes the queue expect requests to end at the given age.
func (o *overload) expect(age time.Duration) { o.timeout, o.learned = age, time.Now() }

// isOutlived reports whether a request of that age is more patient than expected. It allows
// for jitter.
func (o *overload) isOutlived(age time.Duration) bool { return age >= o.timeout+o.timeout/8 }

// checkExpectation learns from the turn of a covered waiter. That waiter may be old only
// because it was passed over. If each cancellation raised the expected age, callers that cancel
// their own contexts would be delayed further and further, up to their real deadline.
func (o *overload) checkExpectation(turn Turn, age time.Duration) {
	switch {
	case turn == Completed || !o.isOutlived(age):
	case turn == TimedOut:
		o.expect(age)
	case o.cancellations == areTimeouts:
		o.cancellations = undecided // it may be one patient caller among many requests
		o.expect(age)
	case o.cancellations == undecided:
		*o = overload{cancellations: areRoutine} // ends the rule
		o.expect(age)
	}
}

// overloadMemory limits how long the rule applies at a time, and how long an overload is
// remembered after that. It is a multiple of the timeout.
const overloadMemory = 16

func (o *overload) memory() time.Duration { return overloadMemory * o.timeout }

func (o *overload) isForgotten(now time.Time) bool {
	return now.Sub(o.until) > o.memory() && now.Sub(o.learned) > o.memory()
}

// forgetIfOld drops old evidence of an overload. Evidence against one lasts as long as the
// queue, because testing cancellations again would use up the credit.
func (o *overload) forgetIfOld() {
	if !o.isForgotten(time.Now()) {
		return
	}
	o.credit = max(o.credit, 0)
	if o.cancellations == areTimeouts {
		o.cancellations = undecided
	}
}

// renew covers all present waiters, and those that join in the next period.
func (o *overload) renew(now time.Time) {
	if now.Sub(o.until) > o.memory() {
		o.since = now.Add(-o.timeout)
	}
	o.until = now.Add(min(now.Sub(o.since), o.memory()))
}

// An overloadStore keeps the overloads of queues that have become empty, which happens often
// in a client with few waiters.
type overloadStore struct {
	byName    map[Name]overload
	nextSweep time.Time
}

const sweepInterval = 5 * time.Second

func (s *overloadStore) put(name Name, o overload) {
	if o.timeout == 0 || o.isForgotten(time.Now()) {
		return
	}
	if s.byName == nil {
		s.byName = map[Name]overload{}
	}
	o.credit = min(o.credit, 0)
	s.byName[name] = o
}

// take removes and returns the overload of a queue, or the zero value.
func (s *overloadStore) take(name Name) overload {
	if len(s.byName) == 0 {
		s.byName = nil
		return overload{}
	}
	if now := time.Now(); now.After(s.nextSweep) {
		s.nextSweep = now.Add(sweepInterval)
		maps.DeleteFunc(s.byName, func(_ Name, o overload) bool { return o.isForgotten(now) })
	}
	o := s.byName[name]
	delete(s.byName, name)
	return o
}
