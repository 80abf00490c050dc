package backend

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// FirstAttemptLimit is how long after the start of a call its first attempt may end, even
// if the wait is shorter. A short wait would otherwise refuse a free lock.
const FirstAttemptLimit = 200 * time.Millisecond

// maxExtraTrips limits the time that the extra round trips of new clients add to a first attempt.
const maxExtraTrips = time.Second

// A Wait is the context of a call's limited wait. Unlike that of context.WithTimeout, its
// deadline can move, and it starts its timer only when something waits for it. Most
// acquisitions end with their first reply, and the timer would be a tenth of their cost.
//
// A wait may be too short for the first attempt. It therefore lasts for at least
// FirstAttemptLimit until EndFirstAttempt is called. A client's first acquire may need a second
// round trip, as on a cluster (see script.Confirmer.ExtraTrip). The attempt then gets the time of
// the first one in addition. A server that is down thus adds no time.
//
// The time of a grace period does not count; see grace.go. The Wait looks for one only when it
// sets its timer, or is asked for its deadline after the first attempt.
//
// Only a cancellation reaches derived contexts immediately, so the error of an expired Wait is
// context.Canceled, with the cause context.DeadlineExceeded.
type Wait struct {
	parent     context.Context
	callEnd    time.Time // the parent's deadline, or zero; the timer must not call the parent
	start      time.Time
	wait       time.Duration
	unprepared []*script.Confirmer
	attempted  atomic.Bool
	prolonged  atomic.Int64 // the least duration; see Prolong
	discounted atomic.Int64 // the duration with its grace periods, or 0
	metGrace   atomic.Bool  // in the latest attempt

	mu       sync.Mutex
	timed    context.Context // nil until the timer has started
	cancel   context.CancelCauseFunc
	timer    *time.Timer
	canceled bool
	locks    Locks      // may be nil
	grace    *graceTime // nil until it meets a grace period
}

// NewWait starts a wait for locks of the given clients, or returns nil if wait is 0. The caller
// must call Cancel.
func NewWait(parent context.Context, wait time.Duration, locks Locks, clients ...*Backend) *Wait {
	if wait == 0 {
		return nil
	}
	w := &Wait{parent: parent, start: time.Now(), wait: wait, locks: locks}
	w.callEnd, _ = parent.Deadline()
	for _, b := range clients {
		if b.Confirmer.MayNeedExtraTrip() && !slices.Contains(w.unprepared, b.Confirmer) {
			w.unprepared = append(w.unprepared, b.Confirmer)
		}
	}
	return w
}

// limit returns the duration that currently applies.
func (w *Wait) limit() time.Duration {
	wait := max(w.wait, time.Duration(w.prolonged.Load()), time.Duration(w.discounted.Load()))
	if w.attempted.Load() {
		return wait
	}
	var extra time.Duration
	for _, f := range w.unprepared {
		extra += f.ExtraTrip()
	}
	return max(wait, FirstAttemptLimit) + min(extra, maxExtraTrips)
}

// started returns the context that the timer cancels, and starts that if necessary.
func (w *Wait) started() context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timed == nil {
		w.timed, w.cancel = context.WithCancelCause(w.parent)
		w.timer = time.AfterFunc(time.Hour, w.update)
		w.setTimer()
	}
	return w.timed
}

// update applies a change of the wait's state, or the expiry of its timer.
func (w *Wait) update() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timed != nil {
		w.setTimer()
	}
}

// setTimer ends the wait, or sets the timer to its end. w.mu must be held.
func (w *Wait) setTimer() {
	paused := !w.canceled && w.discountGrace()
	switch left := w.limit() - time.Since(w.start); {
	case w.canceled:
		w.timer.Stop()
		w.cancel(nil)
	case left > 0 && paused: // the period may end early
		w.timer.Reset(min(left, FirstAttemptLimit))
	case left > 0:
		w.timer.Reset(left)
	default:
		w.cancel(context.DeadlineExceeded)
	}
}

// Cancel ends the wait and stops its timer. It does nothing if w is nil.
func (w *Wait) Cancel() {
	if w == nil {
		return
	}
	w.mu.Lock()
	w.canceled = true
	w.mu.Unlock()
	w.update()
}

// EndFirstAttempt records that the call has found the lock busy or has seen an error. That
// also ends the first attempt after a grace period. It does nothing if w is nil.
func (w *Wait) EndFirstAttempt() { w.endAttempt(false) }

func (w *Wait) endAttempt(metGrace bool) {
	if w == nil {
		return
	}
	if wasFirst := !w.attempted.Swap(true); w.metGrace.Swap(metGrace) != metGrace || wasFirst {
		w.update()
	}
}

// End returns when the wait that the caller has asked for ends, given the grace periods so far.
func (w *Wait) End() time.Time { return w.start.Add(max(w.wait, time.Duration(w.discounted.Load()))) }

// Lasts reports whether w is not nil and has time left. It takes no mutex and calls no context.
func (w *Wait) Lasts() bool {
	return w != nil && time.Since(w.start) < w.limit() && (w.callEnd.IsZero() || time.Now().Before(w.callEnd))
}

// Prolong makes the wait last at least until end, instead of what an earlier call has set. It
// does nothing if w is nil, and does not revive a wait whose expiry has been observed.
func (w *Wait) Prolong(end time.Time) {
	if w != nil {
		w.prolonged.Store(int64(end.Sub(w.start)))
		w.update()
	}
}

// Deadline returns the deadline that currently applies.
func (w *Wait) Deadline() (time.Time, bool) {
	if w.attempted.Load() {
		w.mu.Lock()
		w.discountGrace()
		w.mu.Unlock()
	}
	deadline := w.start.Add(w.limit())
	if !w.callEnd.IsZero() && w.callEnd.Before(deadline) {
		return w.callEnd, true
	}
	return deadline, true
}

// Done implements context.Context.
func (w *Wait) Done() <-chan struct{} { return w.started().Done() }

// Value starts the timer, because context.Cause finds its context through a value.
func (w *Wait) Value(key any) any { return w.started().Value(key) }

// Err starts no timer while the wait lasts. If the deadline has passed and the parent is done
// before the timer has started, it reports the parent's error, whichever happened first.
func (w *Wait) Err() error {
	w.mu.Lock()
	untouched := w.timed == nil && !w.canceled
	w.mu.Unlock()
	if untouched && time.Since(w.start) < w.limit() && w.parent.Err() == nil {
		return nil
	}
	return w.started().Err()
}

// doneUntilTick is ctx.Done for a sleep that also ends at the clock's next tick. A Wait that
// expires after that tick needs no timer yet.
func doneUntilTick(ctx context.Context) <-chan struct{} {
	if w, ok := ctx.(*Wait); ok && w.limit()-time.Since(w.start) > tickInterval {
		return w.parent.Done()
	}
	return ctx.Done()
}

// ReportExpiry adapts a context that may be derived from a Wait, for code that returns
// its error. That error is context.DeadlineExceeded if the wait has expired.
func ReportExpiry(ctx context.Context) context.Context { return expiryReporter{ctx} }

type expiryReporter struct{ context.Context }

func (c expiryReporter) Err() error {
	err := c.Context.Err()
	if err != nil && context.Cause(c.Context) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}
