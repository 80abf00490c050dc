package script

import (
	"errors"
	"fmt"
	"time"
)

// Heeds is the set of reasons for which a server refuses an acquire, apart from the recovery
// delay, which applies to everything that Confirmer.Grant has marked.
type Heeds uint8

const (
	HeedsGrace Heeds = 1 << iota
	HeedsEviction
	// KeepsPlace makes an acquire be sent during a grace period, although its success is not
	// trusted. A waiter for a fair lock then gets and keeps its place in the order.
	KeepsPlace
)

// A refusal has the reasons for which a server grants no new locks. Each may be nil.
type refusal struct {
	delay, grace error
	eviction     *memoryReading
}

// of returns why a success of op must not be trusted, or nil.
func (r *refusal) of(op *Op) error {
	switch {
	case r.delay != nil && op.trust == trustGrant:
		return r.delay
	case op.Heeds&HeedsEviction != 0 && r.eviction.endangers(op.Lease):
		return evictionError(r.eviction.policy)
	case op.Heeds&HeedsGrace != 0:
		return r.grace
	}
	return nil
}

// beforeSending returns why op must not be sent, or nil.
func (r *refusal) beforeSending(op *Op) error {
	if reason := r.of(op); op.Heeds&KeepsPlace == 0 || reason != r.grace {
		return reason
	}
	return nil
}

// refusalAfter returns what the server refuses now, given a sighting of its epoch marker,
// which may be nil.
func (p *primaryState) refusalAfter(s *sighting) (r refusal) {
	if s != nil && s.grace.lasts() {
		r.grace = s.grace
	}
	if m := p.memory.Load(); m.endangers(0) {
		r.eviction = m
	}
	return r
}

// A RecoveryError means that a server grants no new locks because of a recovery delay or a
// grace period.
type RecoveryError struct {
	// Since is when the client learned of the pause. Until is when the pause ends.
	Since, Until time.Time
	Grace        bool
}

func (e *RecoveryError) Error() string {
	left := (max(time.Until(e.Until), 0) + 100*time.Millisecond - 1).Truncate(100 * time.Millisecond)
	if !e.Grace {
		return fmt.Sprintf("holdfast: the server may have lost locks (restart, failover, flush or first use), "+
			"and its recovery delay has %v left", left)
	}
	end := e.Until.Format("15:04:05.000")
	if left > 0 {
		end += fmt.Sprintf(" (%v left)", left)
	}
	return "holdfast: the server may have lost locks (restart, failover or flush), " +
		"and its failover grace period allows no new ones until " + end
}

// lasts reports whether the pause is expected to last until now. e may be nil.
func (e *RecoveryError) lasts() bool { return e != nil && time.Now().Before(e.Until) }

// GraceOf returns the grace period that err reports, or nil.
func GraceOf(err error) (grace *RecoveryError) {
	if errors.As(err, &grace) && grace.Grace {
		return grace
	}
	return nil
}

// beginRecovery records that the server's pause has run for age, and ends after left. If it
// began before the previous one ended, it continues that one.
func (p *primaryState) beginRecovery(age, left time.Duration, grace bool) (e *RecoveryError, continues bool) {
	now := time.Now()
	e = &RecoveryError{Since: now, Until: now.Add(left), Grace: grace}
	previous := p.recovery.Load()
	if continues = previous != nil && now.Add(-age).Before(previous.Until); continues {
		e.Since = previous.Since
	}
	p.recovery.Store(e)
	return e, continues
}

// endRecovery records that the server has no pause, which may be earlier than expected.
func (p *primaryState) endRecovery() {
	if e := p.recovery.Load(); e.lasts() {
		p.recovery.CompareAndSwap(e, &RecoveryError{Since: e.Since, Until: time.Now(), Grace: e.Grace})
	}
}

// mayRefuse reports whether the server is expected to refuse new locks.
func (p *primaryState) mayRefuse() bool {
	return p.recovery.Load().lasts() || p.memory.Load().endangers(0)
}

// LatestRecovery returns the latest recovery delay or grace period of the server of key, or nil.
func (f *Confirmer) LatestRecovery(key string) *RecoveryError {
	if f.RecoveryDelay == 0 && !f.hadGrace.Load() {
		return nil
	}
	if state, ok := f.primaries.Load(f.topology.ServerOf(key)); ok {
		return state.(*primaryState).recovery.Load()
	}
	return nil
}

// CurrentGrace returns the error for the grace period that the server of key is in, or nil.
func (f *Confirmer) CurrentGrace(key string) error {
	if e := f.LatestRecovery(key); e.lasts() && e.Grace {
		return e
	}
	return nil
}

// MayBePaused reports whether the server of key is in a recovery delay or a grace period, or
// has not shown otherwise although an acquire has been sent since the given time. Releases and
// renewals succeed in either case, so they do not prove that locks work.
func (f *Confirmer) MayBePaused(key string, since time.Time) bool {
	p, t := f.stateOf(f.topology.ServerOf(key)), sinceEpoch(since)
	return p.recovery.Load().lasts() || p.tried.Load() >= t && p.checked.Load() < t && !p.lacksMarker()
}
