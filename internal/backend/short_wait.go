package backend

import (
	"context"
	"sync/atomic"
	"time"
)

// FirstAttemptLimit is how long after the start of a call its first attempt may end, even
// if the wait is shorter. A short wait would otherwise refuse a free lock.
const FirstAttemptLimit = 200 * time.Millisecond

// A ShortWait is the context of a wait below FirstAttemptLimit. It lasts for that limit
// until EndFirstAttempt is called, which moves its deadline to the end of the wait.
//
// Only a cancellation reaches derived contexts immediately, so the error of an expired
// ShortWait is context.Canceled, with the cause context.DeadlineExceeded.
type ShortWait struct {
	context.Context
	cancel    context.CancelCauseFunc
	timer     *time.Timer
	start     time.Time
	wait      time.Duration
	attempted atomic.Bool
}

// NewShortWait starts a wait. It returns nil if wait is 0 or at least FirstAttemptLimit.
// Otherwise the caller must call Cancel.
func NewShortWait(parent context.Context, wait time.Duration) *ShortWait {
	if wait == 0 || wait >= FirstAttemptLimit {
		return nil
	}
	w := &ShortWait{start: time.Now(), wait: wait}
	w.Context, w.cancel = context.WithCancelCause(parent)
	w.timer = time.AfterFunc(FirstAttemptLimit, w.expire)
	return w
}

func (w *ShortWait) expire() { w.cancel(context.DeadlineExceeded) }

// Cancel ends the wait and stops its timer.
func (w *ShortWait) Cancel() {
	w.timer.Stop()
	w.cancel(nil)
}

// EndFirstAttempt records that the call has found the lock busy or has seen an error. It
// does nothing if w is nil or it has been called before.
func (w *ShortWait) EndFirstAttempt() {
	if w == nil || w.attempted.Swap(true) {
		return
	}
	if left := w.wait - time.Since(w.start); left > 0 {
		w.timer.Reset(left)
	} else {
		w.expire()
	}
}

// Deadline returns the deadline that currently applies.
func (w *ShortWait) Deadline() (time.Time, bool) {
	deadline := w.start.Add(FirstAttemptLimit)
	if w.attempted.Load() {
		deadline = w.start.Add(w.wait)
	}
	if earlier, has := w.Context.Deadline(); has && earlier.Before(deadline) {
		return earlier, true
	}
	return deadline, true
}

// ReportExpiry adapts a context that may be derived from a ShortWait, for code that returns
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
