package backend

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A RetryState tracks the attempts of one call that waits for a lock: the latest outcome,
// and the backoff after errors. The caller sees no error while the call retries, so
// failures that persist are logged.
//
// Set LastAttempt before each attempt. Unless the attempt acquires the lock, call
// RecordBusy, RecordError or WaitToRetry after it.
type RetryState struct {
	Backend     *Backend
	Lock        string          // the lock's name, for the log
	Key         string          // the lock's key, whose server the log blames
	Server      *Backend        // the client of that server; nil means Backend
	Stop        <-chan struct{} // interrupts WaitToRetry; nil means Backend.Closed
	LastAttempt time.Time       // when the latest attempt began
	Wait        *Wait           // its first attempt ends with any outcome; may be nil
	// KeptLease is the lease of a lock that the call keeps during a grace period, or 0. Its
	// attempts renew that lease.
	KeptLease time.Duration

	backOff LazyBackOff
	// busyAt is when the lock was last found busy. It is zero if an error has been
	// recorded since.
	busyAt time.Time
	// lastErr is the latest error since the lock was last found busy. ErrNoReply does not
	// replace an earlier error.
	lastErr      error
	failingSince time.Time // when the first of the consecutive failed attempts began
	unrecognized UnrecognizedStreak
	pauseEnd     time.Time // of the pause that RecordShared or WaitToRetryShared began
	pollEnd      time.Time // of the interval that NextPoll has split; zero before that

	ended      <-chan struct{} // ends the current pause early; nil unless that is for a recovery
	graceLimit time.Time       // by when the periods of AwaitGrace must end; zero before the first
}

// logWaitFailureAfter is how long the attempts of a waiting call must fail before a
// warning is logged.
const logWaitFailureAfter = time.Second

// RecordBusy records that another owner holds the lock, and resets the backoff.
func (s *RetryState) RecordBusy() {
	s.Wait.EndFirstAttempt()
	s.backOff, s.unrecognized, s.pauseEnd = LazyBackOff{}, UnrecognizedStreak{}, time.Time{}
	s.busyAt, s.lastErr = time.Now(), nil
}

// RecordError records the error of an attempt. interrupted means that the end of the wait
// cut the attempt short. Such an error says less than an earlier error or a recent busy
// reply, so it does not replace them. It does replace a stale busy reply, which can occur
// because a caller makes no attempts while it is behind others in the local wait queue.
// The exception is a polling call's last attempt, which has too little time to tell.
func (s *RetryState) RecordError(err error, interrupted bool) {
	s.Wait.endAttempt(script.GraceOf(err) != nil)
	if interrupted && (IsRecent(s.busyAt) || !s.pollEnd.IsZero() || s.lastErr != nil) {
		return
	}
	s.busyAt = time.Time{}
	if s.lastErr == nil {
		s.failingSince = s.LastAttempt
	}
	if s.lastErr == nil || !errors.Is(err, ErrNoReply) {
		s.lastErr = err
	}
}

// WaitToRetry records err and sleeps for the next backoff delay. It returns false if the
// caller must not retry, because the policy has stopped, an unrecognized error persists,
// wait is done or Stop is closed.
func (s *RetryState) WaitToRetry(wait context.Context, err error) bool {
	return s.WaitToRetryShared(wait, err, nil)
}

// MaxSharedPause is the longest pause after an error while other calls depend on the next
// attempt. It equals the longest pause of the default policy, which is thus unaffected.
const MaxSharedPause = 1500 * time.Millisecond

// A SharedFunc returns a channel that is ready as soon as other calls depend on the caller's
// next attempt, or nil if they never will.
type SharedFunc func() <-chan struct{}

// AlwaysShared is the SharedFunc of a call that may block others without knowing of them.
func AlwaysShared() <-chan struct{} {
	ready := make(chan struct{})
	close(ready)
	return ready
}

// WaitToRetryShared is WaitToRetry for a call that others may be waiting behind. After
// MaxSharedPause, they interrupt its pause. If that extra attempt fails, it does not count
// against the policy, and the pause continues. shared may be nil.
func (s *RetryState) WaitToRetryShared(wait context.Context, err error, shared SharedFunc) bool {
	waitEnded := wait.Err() != nil
	if !waitEnded {
		s.Wait.MeetGrace(err) // before the end of the first attempt shortens the wait
	}
	s.RecordError(err, waitEnded)
	pause := s.nextPause(err)
	if errors.Is(expiryReporter{wait}.Err(), context.DeadlineExceeded) {
		s.LogIfProlonged(0)
	} else if !waitEnded && pause != backoff.Stop {
		s.LogIfProlonged(pause)
	}
	stop := s.Stop
	if stop == nil {
		stop = s.Backend.Closed
	}
	if shared == nil || pause <= MaxSharedPause {
		return s.Sleep(wait, pause, stop)
	}
	s.pauseEnd = time.Now().Add(pause)
	return s.Sleep(wait, MaxSharedPause, stop) && s.FinishPause(wait, stop, shared)
}

// Sleep is Backend.Sleep for a part of the current pause. It returns true as soon as the grace
// period ends that has caused the pause.
func (s *RetryState) Sleep(wait context.Context, d time.Duration, stop <-chan struct{}) bool {
	if d == backoff.Stop || wait.Err() != nil {
		return false
	}
	select {
	case <-time.After(d):
	case <-s.ended:
	case <-wait.Done():
		return false
	case <-stop:
		return false
	}
	return true
}

// FinishPause sleeps for the rest of the current pause, or until other calls depend on the
// caller. It returns false if wait is done or stop is closed first.
func (s *RetryState) FinishPause(wait context.Context, stop <-chan struct{}, shared SharedFunc) bool {
	select {
	case <-time.After(time.Until(s.pauseEnd)):
	case <-shared():
	case <-s.ended:
	case <-wait.Done():
		return false
	case <-stop:
		return false
	}
	return true
}

// RecordShared counts another call's attempt, which failed at the given time, against
// this call's policy. It returns the end of the resulting pause, or false if the policy
// has stopped. If the call makes an attempt during that pause, its failure does not
// count.
func (s *RetryState) RecordShared(err error, at time.Time) (pauseEnd time.Time, retry bool) {
	s.Wait.MeetGrace(err)
	pause := s.nextPause(err)
	s.pauseEnd = at.Add(pause)
	return s.pauseEnd, pause != backoff.Stop
}

// NextPoll returns how long a polling call sleeps after it has found the lock busy, or
// backoff.Stop. It splits one interval of the policy, so that the call makes a last attempt
// just before the deadline of wait. attempt is the expected duration of that attempt.
//
// work is the context of what the caller does with the lock. Unless it outlasts wait, there
// is no last attempt, because the work would be interrupted as soon as it began.
func (s *RetryState) NextPoll(work, wait context.Context, policy backoff.BackOff, attempt time.Duration) time.Duration {
	if rest := time.Until(s.pollEnd); rest > 0 {
		return rest
	}
	pause := policy.NextBackOff()
	if deadline, limited := wait.Deadline(); limited && s.pollEnd.IsZero() && outlasts(work, deadline) {
		left := time.Until(deadline) - 2*attempt
		if untilLast := left - min(left/2, lastPollSlack); 0 < untilLast && untilLast < pause {
			s.pollEnd = time.Now().Add(pause)
			return untilLast
		}
	}
	return pause
}

func outlasts(ctx context.Context, t time.Time) bool {
	deadline, limited := ctx.Deadline()
	return !limited || deadline.After(t)
}

// lastPollSlack is the most time that a last attempt allows for a late timer or goroutine.
const lastPollSlack = 10 * time.Millisecond

// nextPause returns the time until the next attempt. A recovery delay or a grace period has a
// known end, so it does not count against the policy. Attempts during it acquire nothing, but
// notice a change of server, and keep the error and the log current.
func (s *RetryState) nextPause(err error) time.Duration {
	s.ended = nil
	if s.unrecognized.Record(script.IsUnrecognized(err)) {
		return backoff.Stop
	}
	var recovery *script.RecoveryError
	if errors.As(err, &recovery) {
		interval := time.Second
		if s.KeptLease > 0 && recovery.Grace {
			interval = min(interval, s.renewalInterval())
		}
		s.ended = recovery.Ended()
		return min(recovery.Left(), interval)
	}
	if rest := time.Until(s.pauseEnd); rest > 0 {
		return rest
	}
	pause := s.backOff.Next(s.Backend.Retry)
	if pause > handoverPause && cmp.Or(s.Server, s.Backend).Confirmer.IsHandingOver(receiptWindow) {
		return handoverPause
	}
	return pause
}

// handoverPause is the longest pause just after a planned failover. The policy's pauses would
// double the time that the address needs to move.
const handoverPause = 50 * time.Millisecond

// renewalInterval returns how often a call with a KeptLease makes an attempt at least.
func (s *RetryState) renewalInterval() time.Duration { return max(s.KeptLease/3, MinPollInterval) }

// LogIfProlonged logs the latest error if the call's attempts will have been failing for
// logWaitFailureAfter by the end of pause. Calls with shorter waits count together, as long
// as nothing succeeds on their server.
func (s *RetryState) LogIfProlonged(pause time.Duration) {
	if s.lastErr == nil || s.Backend.Running.Err() != nil {
		return
	}
	b := cmp.Or(s.Server, s.Backend)
	if max(time.Since(s.failingSince), time.Since(b.recordFailure(s.Key, s.LastAttempt)))+pause >= logWaitFailureAfter {
		b.LogWaitFailure(s.Lock, s.Key, s.LastAttempt, s.lastErr)
	}
}

// LastOutcome reports whether the latest recorded attempt found the lock busy, and
// otherwise returns the recorded error, if any.
func (s *RetryState) LastOutcome() (busy bool, err error) { return !s.busyAt.IsZero(), s.lastErr }

// LastError returns the recorded error, or fallback if there is none.
func (s *RetryState) LastError(fallback error) error {
	if s.lastErr != nil {
		return s.lastErr
	}
	return fallback
}

// unrecognizedLimit is how long a call retries errors that script.IsUnrecognized reports.
// They may be permanent, so they must not make a call without a deadline wait forever.
const unrecognizedLimit = 10 * time.Second

// An UnrecognizedStreak tracks consecutive attempts that failed with an unrecognized
// error. The zero value is ready to use.
type UnrecognizedStreak struct {
	active bool
	since  time.Time
}

// Record records the outcome of an attempt, and reports whether the caller must give up.
func (s *UnrecognizedStreak) Record(unrecognized bool) (giveUp bool) {
	if !s.active {
		s.since = time.Now()
	}
	s.active = unrecognized
	return unrecognized && time.Since(s.since) >= unrecognizedLimit
}

// Limits on the time between two attempts of a waiting caller.
const (
	// FallbackPollInterval is the longest time between attempts, regardless of the
	// holder's lease and of notifications. A fair lock's waiter renews its queue entry at
	// least this often instead. It does not limit the policy of WithPolling.
	FallbackPollInterval = 5 * time.Second
	// MinPollInterval keeps a remaining lease of 0 ms from causing a busy loop.
	MinPollInterval = 10 * time.Millisecond
)

// IsRecent reports whether a reply is younger than the time that a waiter needs to poll
// again and for that attempt to time out. The zero time means no reply and is not recent.
func IsRecent(repliedAt time.Time) bool {
	return time.Since(repliedAt) < FallbackPollInterval+ReplyTimeout
}

// A LazyBackOff is the backoff of one operation. Most operations never retry, so it
// creates the BackOff on first use. The zero value is ready to use.
type LazyBackOff struct{ backOff backoff.BackOff }

// Next returns the next delay. It returns backoff.Stop if policy returns nil.
func (r *LazyBackOff) Next(policy func() backoff.BackOff) time.Duration {
	if r.backOff == nil {
		if r.backOff = policy(); r.backOff == nil {
			return backoff.Stop
		}
		r.backOff.Reset()
	}
	return r.backOff.NextBackOff()
}
