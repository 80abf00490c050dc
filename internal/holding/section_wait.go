package holding

import (
	"context"
	"time"
)

// This file has how a call waits for its turn in the chains of its Section.

// FirstPatience is how long a multi lock first keeps what it has while it waits for a turn.
const FirstPatience = 50 * time.Millisecond

// TryEnter enters the section if that needs no wait, and reports whether it is now entered.
func (s *Section) TryEnter() bool {
	if s == nil {
		return true
	}
	outer := s.enterFreeChains()
	if outer != nil {
		outer.dropUser()
		s.Leave()
	}
	return outer == nil
}

// Obstacle reports what keeps out s, which is not entered: the turn of another call, or else
// lock delays that last until delayEnd. If nothing does, both results are zero.
func (s *Section) Obstacle() (isBusy bool, delayEnd time.Time) {
	for _, chain := range s.chains {
		chain.mu.Lock()
		if chain.innermost != nil {
			for l, outer := chain.innermost, s.outerIn(chain); l != outer; l = l.outer {
				isBusy, delayEnd = isBusy || l.section != nil, later(delayEnd, l.delayEnd)
			}
		}
		chain.mu.Unlock()
	}
	return isBusy, delayEnd
}

// Enter waits until the section is entered, and returns false if wait or closed is done first.
//
// A multi lock needs several chains, which may never be free together, so it must keep its
// turns in some while it queues in the next. That deadlocks with a call that nests the members
// in another order, and leaves idle members unused. It therefore gives those turns up after a
// time, which doubles whenever it expires, but stays in the queue. Only one multi lock collects
// turns in this way, because the delays of many would add up. The others queue without any.
func (s *Section) Enter(wait context.Context, closed <-chan struct{}) bool {
	if s == nil {
		return true
	}
	first, collects := s.chains[0], false
	for patience := FirstPatience; ; {
		outer := s.enterFreeChains()
		if outer == nil {
			return true
		}
		busy := len(s.levels)
		if !collects && busy > 0 && first.hasCollector.CompareAndSwap(false, true) {
			collects = true
			defer first.hasCollector.Store(false)
		}
		var keep time.Duration
		if collects && busy > 0 {
			keep = patience
		}
		if !s.passGate(outer, keep, wait.Done(), closed) {
			s.Leave()
			return false
		}
		if keep > 0 && len(s.levels) == 0 {
			patience *= 2
		}
		// The entered chains come first. This does nothing if their turns were kept.
		s.chains[len(s.levels)], s.chains[busy] = s.chains[busy], s.chains[len(s.levels)]
		s.addLevel(outer)
	}
}

// enterFreeChains enters the remaining chains in order, and returns nil if all were free.
// Otherwise s is a user of the returned level, whose gate is closed.
func (s *Section) enterFreeChains() (outer *level) {
	for len(s.levels) < len(s.chains) {
		outer := s.queueIn(s.chains[len(s.levels)])
		select {
		case outer.gate <- struct{}{}:
			s.addLevel(outer)
		default:
			return outer
		}
	}
	return nil
}

// passGate waits at the gate of outer, and reports whether s has passed it. It gives up the
// turns that s has after the time keep. A timer does that, because a new select would lose its
// place in the gate's queue.
func (s *Section) passGate(outer *level, keep time.Duration, done, closed <-chan struct{}) bool {
	defer s.KeepFor(keep)()
	select {
	case outer.gate <- struct{}{}:
		return true
	case <-done:
	case <-closed:
	}
	outer.dropUser()
	return false
}

// KeepFor gives up the turns that s has after the time keep, unless stop is called first. The
// caller must not use s until it has called stop.
func (s *Section) KeepFor(keep time.Duration) (stop func()) {
	if keep == 0 {
		s.Leave()
		return func() {}
	}
	kept := &Section{levels: s.levels}
	s.setAcquiringSince(time.Time{}) // the calls behind s must not mistake this wait for an outage
	timer := time.AfterFunc(keep, kept.Leave)
	return func() {
		if !timer.Stop() {
			s.levels = nil
		}
		s.setAcquiringSince(time.Now())
	}
}

// setAcquiringSince sets that time in the chains that s has entered.
func (s *Section) setAcquiringSince(since time.Time) {
	for _, l := range s.levels {
		l.chain.mu.Lock()
		l.chain.acquiringSince = since
		l.chain.mu.Unlock()
	}
}
