package backend

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// This file keeps a grace period from refusing a call. A Wait does not count the period's time,
// and a single attempt is repeated after it. Two kinds of call fail on time instead:
//
//   - One whose context ends before the period does, unless the period may still end early.
//   - One that has used up its budget, because its servers keep failing over.
//
// Exclusion does not depend on this rule, because it only moves the end of a wait.

// maxGracePeriods is the budget of a call, in periods.
const maxGracePeriods = 3

// graceBudget returns how long grace periods may delay a call in total, given the first one that it
// meets. The client's own setting is no measure, because any client may have begun the period.
func graceBudget(first *script.RecoveryError) time.Duration {
	return maxGracePeriods * max(first.Until.Sub(first.Since), script.DefaultGrace)
}

// worthWaiting returns for how much longer a call should wait for grace to end, or false if it
// should not. deadline is that of the call's context, or zero.
func worthWaiting(grace *script.RecoveryError, deadline time.Time) (time.Duration, bool) {
	left := grace.Left()
	if left == 0 || deadline.IsZero() || deadline.After(grace.Until) {
		return left, true
	}
	left = min(left, receiptWindow-time.Since(grace.Since))
	return left, left > 0 && grace.AwaitsReceipt
}

// Locks are what a call acquires.
type Locks interface {
	// LatestGrace returns the grace period that keeps the call out the longest, or nil. It may
	// have ended. LatestGrace does not block, and any goroutine may call it.
	LatestGrace() *script.RecoveryError
}

// A graceTime is the time that a Wait spends in grace periods. Overlapping periods count once.
type graceTime struct {
	period *script.RecoveryError // the one that ends last
	end    time.Time             // of that period
	total  time.Duration         // up to end, which may be in the future
	budget time.Duration
}

// add counts the part of grace that has not been counted yet.
func (t *graceTime) add(grace *script.RecoveryError) {
	extra := min(grace.Until.Sub(t.end), grace.Until.Sub(grace.Since))
	isOutdated := grace.Left() == 0 && time.Now().Before(grace.Until)
	if extra > 0 && !isOutdated && t.total+extra <= t.budget {
		t.period, t.end, t.total = grace, grace.Until, t.total+extra
	}
}

// noteEarlyEnd takes back the rest of a period that has ended early.
func (t *graceTime) noteEarlyEnd() {
	if rest := time.Until(t.end); rest > 0 && t.period.Left() == 0 {
		t.end, t.total = t.end.Add(-rest), t.total-rest
	}
}

// MeetGrace discounts the grace period that err reports, if any. The Wait finds most periods
// through its Locks, but not those of a server to which a command was redirected. It does nothing
// if w is nil.
func (w *Wait) MeetGrace(err error) {
	if w == nil || err == nil {
		return
	}
	if grace := script.GraceOf(err); grace != nil {
		w.mu.Lock()
		w.addGrace(grace)
		w.mu.Unlock()
		w.update()
	}
}

// graceAttemptLimit is how long after a grace period a call that it has refused may get its next
// reply. All such calls make their attempts together, so they need longer than a first one.
const graceAttemptLimit = 2 * time.Second

// IgnoreGrace makes the Wait stop looking for grace periods, because the call makes no more
// attempts. It does nothing if w is nil.
func (w *Wait) IgnoreGrace() {
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.locks = nil
	}
}

// addGrace discounts grace, which may be nil. w.mu must be held.
func (w *Wait) addGrace(grace *script.RecoveryError) {
	if w.grace != nil {
		w.grace.noteEarlyEnd()
	}
	if grace == nil || !grace.Until.After(w.start) {
		return
	}
	if w.grace == nil {
		w.grace = &graceTime{period: grace, end: w.start, budget: graceBudget(grace)}
	}
	w.grace.add(grace)
}

// discountGrace updates w.discounted, and reports whether the call is waiting for a grace period to
// end. w.mu must be held.
func (w *Wait) discountGrace() (paused bool) {
	var latest *script.RecoveryError
	if w.locks != nil {
		latest = w.locks.LatestGrace()
	}
	w.addGrace(latest)
	t := w.grace
	if t == nil || t.total == 0 {
		return false
	}
	left, waits := worthWaiting(t.period, w.callEnd)
	if !waits {
		w.discounted.Store(0)
		return false
	}
	// What is left of the wait may be too short for an attempt.
	attempt := FirstAttemptLimit
	if w.metGrace.Load() {
		attempt = graceAttemptLimit
	}
	w.discounted.Store(int64(max(w.wait+t.total, t.end.Sub(w.start)+attempt)))
	return left > 0
}

// AwaitGrace reports whether a single attempt that failed with err should be repeated, after it has
// slept for the grace period that err reports. A job that tries only once would otherwise be
// skipped because of a failover that is already over.
func (s *RetryState) AwaitGrace(ctx context.Context, err error) bool {
	if err == nil { // GraceOf would allocate
		return false
	}
	grace := script.GraceOf(err)
	if grace == nil {
		return false
	}
	if s.graceLimit.IsZero() {
		s.graceLimit = time.Now().Add(graceBudget(grace))
	}
	deadline, _ := ctx.Deadline()
	pause, waits := worthWaiting(grace, deadline)
	if s.KeptLease > 0 {
		pause = min(pause, s.renewalInterval())
	}
	s.ended = grace.Ended()
	return waits && grace.Until.Before(s.graceLimit) && s.Sleep(ctx, pause, s.Backend.Closed)
}
