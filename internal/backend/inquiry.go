package backend

import (
	"context"
	"errors"
	"time"

	"github.com/cenkalti/backoff/v4"
)

// An Inquiry is how one waiting call asks for its lock: what it was told last, and the pauses
// after errors. Its caller hears nothing meanwhile, so the log tells if that lasts.
//
// Each question sets Asked. Taken, Failed or Again must follow, unless it has the lock.
type RetryState struct {
	Backend *Backend
	Lock    string          // its name for the log
	Stop    <-chan struct{} // ends a pause; nil: Close does
	LastTry time.Time       // when the last question began

	retries LazyBackOff
	taken   time.Time // when another owner had the lock, if the last question that had its time came to that
	wrong   error     // what it came to instead, and those before; silence only if that is all
	since   time.Time // when the first of these began
}

// aWhile is how long a waiting call goes without an answer before the log tells.
const aWhile = time.Second

// Taken notes that another owner has the lock.
func (q *RetryState) RecordBusy() {
	q.retries = LazyBackOff{}
	q.taken, q.wrong = time.Now(), nil
}

// Failed notes an error. One of a question that the end of the waiting has cut short tells less
// than what was before, unless that is long ago: who stands in line does not ask.
func (q *RetryState) RecordError(err error, cut bool) {
	if cut && (IsRecent(q.taken) || q.wrong != nil) {
		return
	}
	q.taken = time.Time{}
	if q.wrong == nil {
		q.since = q.LastTry
	}
	if q.wrong == nil || !errors.Is(err, ErrNoReply) {
		q.wrong = err
	}
}

// Again notes an error and waits before the next question; false if there is none.
func (q *RetryState) WaitToRetry(wait context.Context, err error) bool {
	over := wait.Err() != nil
	q.RecordError(err, over)
	pause := q.retries.Next(q.Backend.Retry)
	if !over && pause != backoff.Stop {
		q.LogIfProlonged(pause)
	}
	stop := q.Stop
	if stop == nil {
		stop = q.Backend.Closed
	}
	return q.Backend.Sleep(wait, pause, stop)
}

// Tell logs what is wrong, if by the next question, after that pause, it will have been so for
// a while.
func (q *RetryState) LogIfProlonged(pause time.Duration) {
	if q.wrong != nil && time.Since(q.since)+pause >= aWhile && q.Backend.Running.Err() == nil {
		q.Backend.LogWaitFailure(q.Lock, q.wrong)
	}
}

// Known is what the questions came to: told, others have the lock; or else a refusal.
func (q *RetryState) LastOutcome() (told bool, refusal error) { return !q.taken.IsZero(), q.wrong }

// Wrong is the refusal alone, or otherwise.
func (q *RetryState) LastError(otherwise error) error {
	if q.wrong != nil {
		return q.wrong
	}
	return otherwise
}

// How often a caller that waits asks.
const (
	FallbackPollInterval = 5 * time.Second       // at least, whatever it was told
	MinPollInterval      = 10 * time.Millisecond // "0 ms" must not become a busy loop
)

// Lately tells whether an answer is no older than it takes a waiter to ask again, and to give up the wait for an answer. zero: there
// was none.
func IsRecent(answered time.Time) bool {
	return time.Since(answered) < FallbackPollInterval+ReplyTimeout
}

// Retries are the client's pauses for one operation. Most operations need none, so the policy is asked for one only then.
// The zero value is ready to use.
type LazyBackOff struct{ pauses backoff.BackOff }

// Next is the next pause of that policy.
func (r *LazyBackOff) Next(policy func() backoff.BackOff) time.Duration {
	if r.pauses == nil {
		if r.pauses = policy(); r.pauses == nil {
			return backoff.Stop
		}
		r.pauses.Reset()
	}
	return r.pauses.NextBackOff()
}
