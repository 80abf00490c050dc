package advisory

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Bound limits the queues that one client uses. The zero value is ready to use, and its
// methods are safe for concurrent use.
//
// A turn through a queue costs Redis ten times as many commands as a free lock. That pays
// off at a few hot locks. At hundreds of names, it saturates Redis, which prolongs every
// hold and so keeps all of them contended. The client therefore gives up the order of
// arrival in two cases.
//
// It has a backlog while Redis is slow to refuse it BacklogNames different locks. Its
// waiters then start no queues on a server that is still slow. They join those that exist, or
// a client that is slower than the others would starve. If the delay is severe, they bypass
// those too, as Redisson's do, so that the queues dissolve.
//
// Without a queue, a release causes an attempt by every client. A waiter that is refused in a
// backlog therefore pauses in proportion to Redis's delay, so that repeated attempts use little
// more than the capacity that is left. A count of names could not replace the delay: 64 clients
// can saturate Redis with a few queues each, whereas a large Redis serves many more in order.
//
// A standby, which is a waiter in no hurry, needs a slot to start a queue. Without one, it
// joins a queue that exists, and otherwise only reads the lease and races for each release.
// Idle standbys give up all but half of the slots, which leaves the others for locks that
// change hands. There are more slots for standbys that keep losing. About 250 locks per client
// that keep changing hands therefore still take turns, although a standby may first lose three.
//
// Exclusion does not depend on a Bound. It decides only when a waiter runs the lock type's
// unchanged script, and whether the queue wraps that.
type Bound struct {
	backlogUntil atomic.Pointer[time.Time]

	mu      sync.Mutex
	delayed []refusal // the latest ones, of different locks
	slots   int       // in use
}

const (
	// BacklogNames is how many locks with a delayed refusal make a backlog.
	BacklogNames = 8
	// MinDelay is the longest delay that is ignored. A pause lasts at most pausePerDelay times
	// the excess.
	MinDelay      = 10 * time.Millisecond
	pausePerDelay = 32
	// A wait with less than shortWait left does not shorten its pauses any further.
	shortWait = 1600 * time.Millisecond

	// SevereDelay is the longest delay at which a backlog's waiters join queues.
	SevereDelay = 50 * time.Millisecond

	maxSlots = 32
	// A standby that has lost maxRaces times has a higher limit.
	maxRaces, maxSlotsForLosers = 2, 512
)

// A refusal is a "busy" reply, which counts toward a backlog until the given time.
type refusal struct {
	key   string
	until time.Time
}

// RecordRefusal records a "busy" reply that Redis has delayed by the given time.
func (b *Bound) RecordRefusal(key string, delay time.Duration) {
	if delay <= MinDelay {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.delayed = slices.DeleteFunc(b.delayed, func(r refusal) bool { return r.key == key || now.After(r.until) })
	b.delayed = append(b.delayed, refusal{key, now.Add(longestPause(delay, shortWait) + contendedFor)})
	if len(b.delayed) == BacklogNames {
		until := b.delayed[0].until
		b.backlogUntil.Store(&until)
		b.delayed = b.delayed[1:]
	}
}

// HasBacklog reports whether many locks have recently had a delayed refusal.
func (b *Bound) HasBacklog() bool {
	until := b.backlogUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// Pause returns how long a waiter pauses after a refusal, given Redis's current delay and the
// rest of its wait. The longer callers are willing to wait, the more of them accumulate, so a
// long wait allows a longer pause. Like a resting waiter, it still contacts Redis every
// RestInterval.
func (b *Bound) Pause(delay, waitLeft time.Duration) time.Duration {
	if delay <= MinDelay || !b.HasBacklog() {
		return 0
	}
	// Shorter pauses would fit so many attempts into each wait that Redis stays saturated.
	half := min(longestPause(delay, waitLeft), RestInterval) / 2
	return half + rand.N(half)
}

func longestPause(delay, waitLeft time.Duration) time.Duration {
	return min(pausePerDelay*(delay-MinDelay), max(waitLeft, shortWait))
}

// A Standing is what a [Bound] knows about the head of one local wait queue. It is not safe
// for concurrent use.
type Standing struct {
	activeAt time.Time // when it arrived or last saw a release
	wasIdle  bool      // before that release
	releases int       // that it has seen
	hasSlot  bool
}

// NewStanding returns the standing of a new head, which must end with [Bound.FreeSlot].
func NewStanding() Standing { return Standing{activeAt: time.Now()} }

func (s *Standing) isIdle() bool { return time.Since(s.activeAt) >= RestInterval }

// RecordRelease records that a message has woken the head.
func (s *Standing) RecordRelease() {
	s.wasIdle = s.isIdle()
	s.releases++
	s.activeAt = time.Now()
}

// IsActive reports whether the head's refusals count toward a backlog. Those of a takeover do
// not, because the losers go back to sleep.
func (s *Standing) IsActive() bool { return !s.wasIdle && !s.isIdle() }

// Admit reports whether a standby may start a queue, or stay in one if it is idle. It takes or
// frees the standby's slot accordingly.
func (b *Bound) Admit(s *Standing) bool {
	limit := maxSlots
	if s.releases > maxRaces {
		limit = maxSlotsForLosers
	}
	if s.isIdle() {
		limit /= 2
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free(s)
	if b.slots < limit {
		s.hasSlot = true
		b.slots++
	}
	return s.hasSlot
}

// MustLeave reports whether a standby that has an entry must give it up.
func (b *Bound) MustLeave(s *Standing) bool { return s.isIdle() && !b.Admit(s) }

// FreeSlot frees the head's slot, if it has one.
func (b *Bound) FreeSlot(s *Standing) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.free(s)
}

func (b *Bound) free(s *Standing) {
	if s.hasSlot {
		s.hasSlot = false
		b.slots--
	}
}
