package holding

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/callsite"
)

// This file makes the reentrant calls of one exclusive lock take turns. Goroutines that share
// a hold's context are one owner in Redis, so only the client can keep them apart.
//
// Each reentrant hold is a critical section. A call is nested in a section if its context is
// derived from that hold's, or if it runs on the goroutine that acquired the hold. The sections
// of a lock form a chain, and each has a gate that admits one nested section at a time:
//
//	the owner's first hold --gate--> section --gate--> nested section
//
// A call queues at the gate of the innermost section in which it is nested. It enters before
// it sends its acquire, and leaves when its hold has ended and that hold's contexts are
// canceled. Sections only delay calls that Redis would admit, so they add no way to acquire or
// keep a lock, and neither a lost reply nor another process can affect them.

// Sections is the chain of sections of one owner or quorum hold. The zero value is empty.
type Sections struct {
	mu        sync.Mutex
	innermost *level // nil until the first reentry
	// acquiringSince is when an unbroken series of sections began of which none has got its
	// hold yet. It is zero if the latest one has.
	acquiringSince time.Time

	hasCollector atomic.Bool // see Section.Enter
}

// A level is the place of a section in one chain. The chain's mutex guards its fields.
type level struct {
	chain   *Sections
	outer   *level        // nil for the owner's first hold
	section *Section      // nil for the first hold, and once the section's hold has ended
	gate    chan struct{} // capacity 1; full while a nested section exists
	// users counts the section and the nested calls that wait or have entered. A goroutine may
	// outlive the section that started it, so the outer gate opens only after the last user.
	users int
	// delayEnd is when the section's lock delay ends. It is set when its hold has ended.
	delayEnd time.Time
}

// A Section is the critical section of one reentrant call. A nil *Section belongs to a call
// that reenters nothing, and its methods do nothing. Only the call's goroutine may use a
// Section until it has been passed to WorkHold.SetSection.
type Section struct {
	chains    []*Sections
	goroutine int64
	carrier   Carrier      // of the call's context
	levels    []*level     // one for each chain while the section is entered
	delay     atomic.Int64 // see DelayLeave
}

// NewSection returns the section of a call with ctx that reenters the given chains, or nil if
// there are none.
func NewSection(ctx context.Context, chains ...*Sections) *Section {
	if len(chains) == 0 {
		return nil
	}
	return &Section{chains: chains, goroutine: callsite.GoroutineID(), carrier: CarrierOf(ctx)}
}

// Sections returns the chain in which a call that reenters o takes its turn. It returns nil if
// o is nil, has ended, or shares its lock with other owners.
func (o *Owner) Sections() *Sections {
	if o == nil || !o.Resource.IsExclusive() || o.EndCause() != nil {
		return nil
	}
	return &o.sections
}

// isNestedIn reports whether the call of s runs within outer.
func (s *Section) isNestedIn(outer *Section) bool {
	if s.goroutine == outer.goroutine {
		return true
	}
	for h := range CarriedHolds(s.carrier) {
		if h.Section() == outer {
			return true
		}
	}
	return false
}

// queueIn returns the level whose gate s must pass, and counts s as one of its users.
func (s *Section) queueIn(chain *Sections) (outer *level) {
	chain.mu.Lock()
	defer chain.mu.Unlock()
	if chain.innermost == nil {
		chain.innermost = &level{chain: chain, gate: make(chan struct{}, 1), users: 1}
	}
	outer = s.outerIn(chain)
	if outer.users++; len(outer.gate) == 0 {
		chain.acquiringSince = time.Time{}
	}
	return outer
}

// outerIn returns the innermost level of chain in which s is nested. chain.mu must be held.
func (s *Section) outerIn(chain *Sections) (outer *level) {
	outer = chain.innermost
	for outer.outer != nil && (outer.section == nil || !s.isNestedIn(outer.section)) {
		outer = outer.outer
	}
	return outer
}

// addLevel adds s to a chain after it has passed the gate of outer.
func (s *Section) addLevel(outer *level) {
	l := &level{chain: outer.chain, outer: outer, section: s, gate: make(chan struct{}, 1), users: 1}
	s.levels = append(s.levels, l)
	l.chain.mu.Lock()
	defer l.chain.mu.Unlock()
	if l.chain.innermost = l; l.chain.acquiringSince.IsZero() {
		l.chain.acquiringSince = time.Now()
	}
}

// IsStalled reports whether the calls ahead of s are waiting for Redis rather than working.
func (s *Section) IsStalled() bool {
	return slices.ContainsFunc(s.chains, func(chain *Sections) bool {
		chain.mu.Lock()
		defer chain.mu.Unlock()
		return !chain.acquiringSince.IsZero() && time.Since(chain.acquiringSince) >= backend.ResendDelay
	})
}

// Begin records that the call has got its hold, and returns the function to call when that ends.
func (s *Section) Begin() (onEnd func(MemberHold, error)) {
	for _, chain := range s.chains {
		chain.mu.Lock()
		chain.acquiringSince = time.Time{}
		chain.mu.Unlock()
	}
	return func(MemberHold, error) { s.Leave() }
}

// dropUser removes l from its chain after its last user, which admits the next call.
func (l *level) dropUser() {
	l.chain.mu.Lock()
	defer l.chain.mu.Unlock()
	for l.users--; l.users == 0; l.users-- {
		l = l.outer
		l.chain.innermost = l
		<-l.gate
	}
}

// DelayLeave makes Leave keep the other calls out for a lock delay.
func (s *Section) DelayLeave(delay time.Duration) {
	if s != nil {
		s.delay.Store(int64(delay))
	}
}

// Leave ends the section, if it is entered. It never blocks.
func (s *Section) Leave() {
	if s == nil {
		return
	}
	levels := s.levels
	s.levels = nil
	delay := time.Duration(s.delay.Load())
	for _, l := range levels {
		l.chain.mu.Lock()
		if l.section = nil; delay != 0 {
			l.delayEnd = time.Now().Add(delay)
		}
		l.chain.mu.Unlock()
	}
	open := func() {
		for _, l := range levels {
			l.dropUser()
		}
	}
	if delay > 0 {
		time.AfterFunc(delay, open)
	} else {
		open()
	}
}

// Section implements WorkHold.
func (h *Hold) Section() *Section { return h.section }

// SetSection implements WorkHold.
func (h *Hold) SetSection(s *Section) {
	h.section = s
	h.lifecycle.OnEnd(&h.owner.mu, h, s.Begin())
}
