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

// maxPreparation limits the time that the preparation of all clients adds to a first attempt.
const maxPreparation = time.Second

// maxHelloTrips limits the time that a client's HELLO adds to a first attempt, in round trips.
// If the application has opened only one connection, HELLO needs another, and so follows the
// handshakes of TCP, TLS and go-redis.
const maxHelloTrips = 4

// A ShortWait is the context of a wait that may be too short for the first attempt. It lasts
// for at least FirstAttemptLimit until EndFirstAttempt is called, which moves its deadline to
// the end of the wait.
//
// A client's first acquire follows two other round trips (see script.Topology.Preparation) and
// a concurrent HELLO. The first attempt gets their time in addition, but only once Redis has
// replied to those round trips, so that a server that is down adds no time.
//
// Only a cancellation reaches derived contexts immediately, so the error of an expired
// ShortWait is context.Canceled, with the cause context.DeadlineExceeded.
type ShortWait struct {
	context.Context
	cancel     context.CancelCauseFunc
	start      time.Time
	wait       time.Duration
	unprepared []*script.Topology

	mu        sync.Mutex // orders the changes of timer
	timer     *time.Timer
	attempted atomic.Bool
}

// NewShortWait starts a wait for locks of the given clients. It returns nil if wait is 0, or if
// it needs no extension. Otherwise the caller must call Cancel.
func NewShortWait(parent context.Context, wait time.Duration, clients ...*Backend) *ShortWait {
	if wait == 0 {
		return nil
	}
	var unprepared []*script.Topology
	for _, b := range clients {
		if b.Confirmer.Grace > 0 && !b.Topology.IsPrepared() && !slices.Contains(unprepared, b.Topology) {
			unprepared = append(unprepared, b.Topology)
		}
	}
	if wait >= FirstAttemptLimit && unprepared == nil {
		return nil
	}
	w := &ShortWait{start: time.Now(), wait: wait, unprepared: unprepared}
	w.Context, w.cancel = context.WithCancelCause(parent)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(w.limit(), w.expireIfDue)
	return w
}

// limit returns the duration that currently applies.
func (w *ShortWait) limit() time.Duration {
	if w.attempted.Load() {
		return w.wait
	}
	// Several clients may prepare one after another, but usually do so concurrently. Adding up
	// their waits for HELLO too would mostly prolong a call that another server stalls.
	var sum, slowest time.Duration
	for _, t := range w.unprepared {
		first, second := t.Preparation()
		sum += first + second
		slowest = max(slowest, first+second+min(t.HelloWait(), maxHelloTrips*second))
	}
	return max(w.wait, FirstAttemptLimit) + min(max(sum, slowest), maxPreparation)
}

// expireIfDue ends the wait, or sets the timer to its end.
func (w *ShortWait) expireIfDue() {
	w.mu.Lock()
	left := w.limit() - time.Since(w.start)
	if left > 0 && w.Err() == nil {
		w.timer.Reset(left)
	}
	w.mu.Unlock()
	if left <= 0 {
		w.cancel(context.DeadlineExceeded)
	}
}

// Cancel ends the wait and stops its timer.
func (w *ShortWait) Cancel() {
	w.cancel(nil)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
}

// EndFirstAttempt records that the call has found the lock busy or has seen an error. It
// does nothing if w is nil or it has been called before.
func (w *ShortWait) EndFirstAttempt() {
	if w != nil && !w.attempted.Swap(true) {
		w.expireIfDue()
	}
}

// Deadline returns the deadline that currently applies.
func (w *ShortWait) Deadline() (time.Time, bool) {
	deadline := w.start.Add(w.limit())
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
