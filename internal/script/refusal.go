package script

import (
	"errors"
	"fmt"
	"sync"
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
	delay, grace, eviction error
}

// of returns why a success of op must not be trusted, or nil.
func (r *refusal) of(op *Op) error {
	switch {
	case r.delay != nil && op.trust == trustGrant:
		return r.delay
	case op.Heeds&HeedsEviction != 0 && r.eviction != nil:
		return r.eviction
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
	// The signal of an early end may come from another master, so only a new sighting counts.
	if s != nil && s.grace != nil && time.Now().Before(s.grace.Until) {
		r.grace = s.grace
	}
	r.eviction = p.memory.Load().refusal()
	return r
}

// A RecoveryError means that a server grants no new locks because of a recovery delay or a
// grace period.
type RecoveryError struct {
	// Since is when the client learned of the pause. Until is when the pause ends at the latest.
	Since, Until  time.Time
	Grace         bool
	AwaitsReceipt bool // the grace period may end early; see receipt.go

	ended *signal // shared by the errors of one pause; may be nil
}

// A signal is a channel that any goroutine may close.
type signal struct {
	closed chan struct{}
	once   sync.Once
}

// Ended returns a channel that is closed if the client finds the pause over before Until, as
// after a failover that has lost nothing. It is not closed when Until passes.
func (e *RecoveryError) Ended() <-chan struct{} {
	if e.ended == nil {
		return nil
	}
	return e.ended.closed
}

// Left returns what is left of the pause, which is 0 if it has ended early.
func (e *RecoveryError) Left() time.Duration {
	select {
	case <-e.Ended():
		return 0
	default:
		return max(time.Until(e.Until), 0)
	}
}

func (e *RecoveryError) Error() string {
	left := (e.Left() + 100*time.Millisecond - 1).Truncate(100 * time.Millisecond)
	if !e.Grace {
		return fmt.Sprintf("holdfast: the server may have lost locks (restart, failover, flush or first use), "+
			"and its recovery delay has %v left", left)
	}
	end := e.Until.Format("15:04:05.000")
	if left > 0 {
		end += fmt.Sprintf(" (%v left)", left)
	}
	return "holdfast: the server may have lost locks (restart, failover or flush), " +
		"and its failover grace period allows no new ones until " + end +
		"; a test suite that flushes Redis can turn the period off with WithFailoverGrace(0)"
}

// lasts reports whether the pause is expected to last until now. e may be nil.
func (e *RecoveryError) lasts() bool { return e != nil && e.Left() > 0 }

// GraceOf returns the grace period that err reports, or nil.
func GraceOf(err error) (grace *RecoveryError) {
	if errors.As(err, &grace) && grace.Grace {
		return grace
	}
	return nil
}

// beginRecovery records that the server's pause has run for age, and ends after left. If it
// began before the previous one ended, it continues that one. kind has its boolean fields.
func (p *primaryState) beginRecovery(age, left time.Duration, kind RecoveryError) (e *RecoveryError, isNew bool) {
	for {
		now, previous := time.Now(), p.recovery.Load()
		e = &RecoveryError{Since: now, Until: now.Add(left), Grace: kind.Grace, AwaitsReceipt: kind.AwaitsReceipt}
		e.ended = &signal{closed: make(chan struct{})}
		if isNew = previous == nil || !now.Add(-age).Before(previous.Until); !isNew {
			e.Since = previous.Since
		}
		if previous.lasts() {
			e.ended = previous.ended
		}
		if p.recovery.CompareAndSwap(previous, e) {
			return e, isNew
		}
	}
}

// endRecovery records that the server has no pause, which may be earlier than expected.
func (p *primaryState) endRecovery() {
	if e := p.recovery.Load(); e.lasts() && p.recovery.CompareAndSwap(e, &RecoveryError{Since: e.Since, Until: time.Now(), Grace: e.Grace}) {
		e.ended.once.Do(func() { close(e.ended.closed) })
	}
}

// mayRefuse reports whether the server is expected to refuse new locks.
func (p *primaryState) mayRefuse() bool {
	return p.recovery.Load().lasts() || p.memory.Load().refusal() != nil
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
