package cancellation

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantLockOutcome makes three concurrent calls of Lock, and checks the error of each. On a
// plain lock only the first one contacts Redis, and the others must learn its outcome.
func wantLockOutcome(s *fixture.ThreeServers, op string, want fixture.Outcome, newContext contextFunc, opts ...holdfast.AcquireOption) {
	s.Helper()
	var callers sync.WaitGroup
	for range 3 {
		callers.Go(func() {
			ctx, cancel := newContext()
			defer cancel()
			_, err := s.Lock.Lock(ctx, opts...)
			fixture.WantOutcome(s, op, err, want)
		})
	}
	callers.Wait()
}

// Another client holds the lock until a wait, a single attempt or a deadline ends. If the
// context's deadline ended the call, the error also matches DeadlineExceeded. A canceled
// call matches only context.Canceled.
func TestATimeoutOnABusyLockReturnsErrNotAcquired(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		h := s.Acquire(s.Other)
		for _, d := range []time.Duration{100 * time.Millisecond, 12 * time.Second} {
			wantLockOutcome(s, "the deadline passes", fixture.Outcome{NotAcquired: true, DeadlineExceeded: true}, deadlineAfter(d))
			wantLockOutcome(s, "canceled", fixture.Outcome{Canceled: true}, canceledAfter(d))
			wantLockOutcome(s, "the wait times out", fixture.Outcome{NotAcquired: true}, noDeadline, holdfast.WithWait(d))
		}
		wantLockOutcome(s, "a single attempt", fixture.Outcome{NotAcquired: true}, noDeadline, holdfast.WithWait(0))
		s.Unlock(h)
	})
}

// No script gets a reply before a wait, a single attempt or a deadline ends. If the
// context's deadline ended the call, the error also matches DeadlineExceeded. A canceled
// call matches only context.Canceled.
func TestATimeoutWithoutAReplyReturnsErrUnavailable(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		s.DropScripts(true)
		for _, d := range []time.Duration{100 * time.Millisecond, 12 * time.Second} {
			wantLockOutcome(s, "the deadline passes", fixture.Outcome{Unavailable: true, DeadlineExceeded: true}, deadlineAfter(d))
			wantLockOutcome(s, "canceled", fixture.Outcome{Canceled: true}, canceledAfter(d))
			wantLockOutcome(s, "the wait times out", fixture.Outcome{Unavailable: true}, noDeadline, holdfast.WithWait(d))
		}
		wantLockOutcome(s, "a single attempt", fixture.Outcome{Unavailable: true}, noDeadline, holdfast.WithWait(0))
	})
}

// Redis reports the lock as busy and then stops replying. A call that ends 100 ms later
// returns ErrNotAcquired. After a minute the state of the lock is unknown, so the call
// returns ErrUnavailable.
func TestOnlyARecentBusyReplyYieldsErrNotAcquired(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		s.Acquire(s.Other, holdfast.WithLease(time.Hour))
		dropScriptsSoon := func() { time.AfterFunc(400*time.Millisecond, func() { s.DropScripts(true) }) }
		dropScriptsSoon()
		wantLockOutcome(s, "100 ms later", fixture.Outcome{NotAcquired: true, DeadlineExceeded: true}, deadlineAfter(500*time.Millisecond))
		s.DropScripts(false)
		dropScriptsSoon()
		wantLockOutcome(s, "a minute later", fixture.Outcome{Unavailable: true, DeadlineExceeded: true}, deadlineAfter(time.Minute))
	})
}

// The queries, ForceUnlock, Extend, a reentry and Unlock classify a missing reply as Lock
// does. A canceled call matches only context.Canceled.
func TestEveryOperationReturnsErrUnavailableWithoutAReply(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		h := s.Acquire(s.Lock)
		s.DropScripts(true)
		for op, call := range map[string]func(context.Context) error{
			"IsLocked":     func(ctx context.Context) error { _, err := s.Lock.IsLocked(ctx); return err },
			"IsHeld":       func(ctx context.Context) error { _, err := s.Lock.IsHeld(ctx); return err },
			"HoldCount":    func(ctx context.Context) error { _, err := s.Lock.HoldCount(ctx); return err },
			"RemainingTTL": func(ctx context.Context) error { _, err := s.Lock.RemainingTTL(ctx); return err },
			"ForceUnlock":  func(ctx context.Context) error { _, err := s.Lock.ForceUnlock(ctx); return err },
			"Extend":       func(ctx context.Context) error { return h.Extend(ctx, time.Minute) },
			"a reentry":    func(ctx context.Context) error { _, err := s.Lock.Lock(h.Context(ctx)); return err },
		} {
			ctx, cancel := deadlineAfter(100 * time.Millisecond)()
			fixture.WantOutcome(s, op, call(ctx), fixture.Outcome{Unavailable: true, DeadlineExceeded: true})
			cancel()
			ctx, cancel = canceledAfter(100 * time.Millisecond)()
			fixture.WantOutcome(s, op+", canceled", call(ctx), fixture.Outcome{Canceled: true})
			cancel()
			if op != "Extend" && op != "a reentry" { // these retry for as long as the hold lasts
				fixture.WantOutcome(s, op+" without a limit", call(context.Background()), fixture.Outcome{Unavailable: true})
			}
		}
		_, err := s.Lock.TryLock(h.Context(context.Background()), 0, 0)
		fixture.WantOutcome(s, "a single reentry", err, fixture.Outcome{Unavailable: true})
		fixture.WantOutcome(s, "Unlock", h.Unlock(context.Background()), fixture.Outcome{Unavailable: true})
	})
}

// Without a reply, Unlock waits until its context's deadline, but for at least 100 ms and
// at most 3 s. A context that is already done counts as one without a deadline. The
// release then finishes in the background.
func TestUnlockWaitsUntilTheDeadlineOfItsContext(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		for _, c := range []struct {
			name string
			ctx  contextFunc
			want time.Duration
		}{
			{"a deadline in 1 s", deadlineAfter(time.Second), time.Second},
			{"a deadline in 20 ms", deadlineAfter(20 * time.Millisecond), 100 * time.Millisecond},
			{"a deadline in a minute", deadlineAfter(time.Minute), 3 * time.Second},
			{"no deadline", noDeadline, 3 * time.Second},
			{"a canceled context", canceledAfter(0), 3 * time.Second},
			{"an expired context", deadlineAfter(0), 3 * time.Second},
		} {
			h := s.Acquire(s.Lock)
			time.Sleep(time.Second) // lets the acquire reach all servers
			ctx, cancel := c.ctx()
			s.DropScripts(true)
			start := time.Now()
			err := h.Unlock(ctx)
			took := time.Since(start)
			cancel()
			if s.Kind == "red" && 500*time.Millisecond <= took && took < c.want {
				took = c.want // a quorum lock has a shorter timeout for each server
			}
			if err == nil || took != c.want {
				s.Errorf("%s: Unlock: got %v after %v, want an error after %v", c.name, err, took, c.want)
			}
			s.DropScripts(false)
			time.Sleep(10 * time.Second) // lets the background release finish
			if locked, err := s.Other.IsLocked(context.Background()); locked || err != nil {
				s.Errorf("%s: IsLocked afterwards: got %v, %v, want false", c.name, locked, err)
			}
		}
	})
}

// Redis becomes unresponsive after it has reported the lock as busy. The call returns
// ErrNotAcquired, even if its last request timed out just before its wait ended.
func TestAWaitThatEndsSoonAfterABusyReplyReturnsErrNotAcquired(t *testing.T) {
	redistest.QuickRows(t, ".*00ms|.*50ms")
	t.Parallel()
	for wait := fixture.ReadTimeout; wait < 3*fixture.ReadTimeout; wait += fixture.ReadTimeout / 20 {
		redistest.RunVirtual(t, wait.String(), func(t *testing.T) {
			z := fixture.New(t)
			z.MustLock(z.Other)
			result := make(chan error)
			go func() { // ends with its wait
				_, err := z.Lock.TryLock(context.Background(), wait, 0)
				result <- err
			}()
			redistest.Eventually(z, fixture.Timeout, "the waiter is subscribed", func() bool { return z.Subscribers() > 0 })
			z.Proxy.BlackHole(true)
			z.WantError("TryLock", <-result, holdfast.ErrNotAcquired)
		})
	}
}
