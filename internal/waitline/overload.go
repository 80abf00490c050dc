package waitline

import (
	"maps"
	"time"
)

// An overload is what a queue has learned from the requests that timed out in it. The zero
// value puts no waiter at risk.
//
// Passing over a waiter usually makes it time out, so such a timeout does not show that the
// overload continues. A pool of workers that could all be served in order would otherwise
// never recover from one stall. The rule in order.go therefore covers only the waiters that
// join before a certain time. If a later one times out too, the rule applies again, for as
// long as the overload has already lasted.
type overload struct {
	timeout time.Duration // the age at which requests are expected to end
	since   time.Time     // when the first request that timed out began
	until   time.Time     // waiters that join later are not covered
}

// overloadMemory limits how long the rule applies at a time, and how long an overload is
// remembered after that. It is a multiple of the timeout.
const overloadMemory = 16

func (o overload) isForgotten(now time.Time) bool {
	return now.Sub(o.until) > overloadMemory*o.timeout
}

// renew covers all present waiters, and those that join in the next period.
func (o *overload) renew(now time.Time) {
	if o.isForgotten(now) {
		o.since = now.Add(-o.timeout)
	}
	o.until = now.Add(min(now.Sub(o.since), overloadMemory*o.timeout))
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
