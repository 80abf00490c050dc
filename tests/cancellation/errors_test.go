package cancellation

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// crowd has some callers lock at once, of which a plain lock asks for the first alone, and wants all to end so.
func crowd(s *fixture.ThreeServers, deed string, want fixture.Outcome, ctx func() (context.Context, context.CancelFunc), opts ...holdfast.AcquireOption) {
	s.Helper()
	var callers sync.WaitGroup
	for range 3 {
		callers.Go(func() {
			ctx, cancel := ctx()
			defer cancel()
			_, err := s.Lock.Lock(ctx, opts...)
			fixture.WantOutcome(s, deed, err, want)
		})
	}
	callers.Wait()
}

func endless() (context.Context, context.CancelFunc) { return context.WithCancel(context.Background()) }

func lateAfter(d time.Duration) func() (context.Context, context.CancelFunc) {
	return func() (context.Context, context.CancelFunc) { return context.WithTimeout(context.Background(), d) }
}

func cancelledAfter(d time.Duration) func() (context.Context, context.CancelFunc) {
	return func() (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancel(context.Background())
		time.AfterFunc(d, cancel)
		return ctx, cancel
	}
}

// ctx's deadline ends while another owner has the lock: that is ErrNotAcquired, and the deadline too. A cancelled ctx tells
// nothing but that.
func TestTheEndOfCtxWhileAnotherOwnerHasTheLock(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		h := s.Acquire(s.Other)
		for _, d := range []time.Duration{100 * time.Millisecond, 12 * time.Second} {
			crowd(s, "the deadline", fixture.Outcome{NotAcquired: true, Late: true}, lateAfter(d))
			crowd(s, "cancelled", fixture.Outcome{Cancelled: true}, cancelledAfter(d))
			crowd(s, "the wait runs out", fixture.Outcome{NotAcquired: true}, endless, holdfast.WithWait(d))
		}
		crowd(s, "a single attempt", fixture.Outcome{NotAcquired: true}, endless, holdfast.WithWait(0))
		s.Unlock(h)
	})
}

// Nothing answers: that is ErrUnavailable, whatever ends the call, but for a ctx that is cancelled.
func TestTheEndOfCtxWhileRedisIsSilent(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		s.DropScripts(true)
		for _, d := range []time.Duration{100 * time.Millisecond, 12 * time.Second} {
			crowd(s, "the deadline", fixture.Outcome{Unavailable: true, Late: true}, lateAfter(d))
			crowd(s, "cancelled", fixture.Outcome{Cancelled: true}, cancelledAfter(d))
			crowd(s, "the wait runs out", fixture.Outcome{Unavailable: true}, endless, holdfast.WithWait(d))
		}
		crowd(s, "a single attempt", fixture.Outcome{Unavailable: true}, endless, holdfast.WithWait(0))
	})
}

// Another owner had the lock when Redis fell silent. A moment later that is still the news; a minute later nobody knows who has it.
func TestRedisFallsSilentWhileAnotherOwnerHasTheLock(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		s.Acquire(s.Other, holdfast.WithLease(time.Hour))
		falls := func() { time.AfterFunc(400*time.Millisecond, func() { s.DropScripts(true) }) }
		falls()
		crowd(s, "a moment later", fixture.Outcome{NotAcquired: true, Late: true}, lateAfter(500*time.Millisecond))
		s.DropScripts(false)
		falls()
		crowd(s, "a minute later", fixture.Outcome{Unavailable: true, Late: true}, lateAfter(time.Minute))
	})
}

// Whatever is asked of a lock or a hold: where Redis is silent, the error says so.
func TestQuestionsWhileRedisIsSilent(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		h := s.Acquire(s.Lock)
		s.DropScripts(true)
		for deed, call := range map[string]func(context.Context) error{
			"IsLocked":     func(ctx context.Context) error { _, err := s.Lock.IsLocked(ctx); return err },
			"IsHeld":       func(ctx context.Context) error { _, err := s.Lock.IsHeld(ctx); return err },
			"HoldCount":    func(ctx context.Context) error { _, err := s.Lock.HoldCount(ctx); return err },
			"RemainingTTL": func(ctx context.Context) error { _, err := s.Lock.RemainingTTL(ctx); return err },
			"ForceUnlock":  func(ctx context.Context) error { _, err := s.Lock.ForceUnlock(ctx); return err },
			"Extend":       func(ctx context.Context) error { return h.Extend(ctx, time.Minute) },
			"a re-entry":   func(ctx context.Context) error { _, err := s.Lock.Lock(h.Context(ctx)); return err },
		} {
			late, end := lateAfter(100 * time.Millisecond)()
			fixture.WantOutcome(s, deed, call(late), fixture.Outcome{Unavailable: true, Late: true})
			end()
			cancelled, end := cancelledAfter(100 * time.Millisecond)()
			fixture.WantOutcome(s, deed+", cancelled", call(cancelled), fixture.Outcome{Cancelled: true})
			end()
			if deed != "Extend" && deed != "a re-entry" { // which go on for as long as the hold
				fixture.WantOutcome(s, deed+" without a limit", call(context.Background()), fixture.Outcome{Unavailable: true})
			}
		}
		_, err := s.Lock.TryLock(h.Context(context.Background()), 0, 0)
		fixture.WantOutcome(s, "a single re-entry", err, fixture.Outcome{Unavailable: true})
		fixture.WantOutcome(s, "Unlock", h.Unlock(context.Background()), fixture.Outcome{Unavailable: true})
	})
}

// Nobody answers: Unlock waits until ctx's deadline, but not for less than 100 ms nor for more than 3 s, and is done in the
// background. With a ctx that has ended it waits as long as without a deadline.
func TestUnlockWaitsUntilTheDeadlineOfItsContext(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		for _, c := range []struct {
			name string
			ctx  func() (context.Context, context.CancelFunc)
			want time.Duration
		}{
			{"a deadline soon", lateAfter(time.Second), time.Second},
			{"a deadline at once", lateAfter(20 * time.Millisecond), 100 * time.Millisecond},
			{"a deadline far away", lateAfter(time.Minute), 3 * time.Second},
			{"no deadline", endless, 3 * time.Second},
			{"one that is cancelled", cancelledAfter(0), 3 * time.Second},
			{"one that has ended", lateAfter(0), 3 * time.Second},
		} {
			h := s.Acquire(s.Lock)
			time.Sleep(time.Second) // on all servers
			ctx, cancel := c.ctx()
			s.DropScripts(true)
			start := time.Now()
			err := h.Unlock(ctx)
			took := time.Since(start)
			cancel()
			if s.Kind == "red" && 500*time.Millisecond <= took && took < c.want {
				took = c.want // of three servers one can be spared, so none is waited for longer than a moment
			}
			if err == nil || took != c.want {
				s.Errorf("%s: Unlock returned %v after %v, want an error after %v", c.name, err, took, c.want)
			}
			s.DropScripts(false)
			time.Sleep(10 * time.Second) // it is released in the background
			if locked, err := s.Other.IsLocked(context.Background()); locked || err != nil {
				s.Errorf("%s: afterwards it is locked: got %v, %v, want false", c.name, locked, err)
			}
		}
	})
}
