package errorrules

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// failureOfAnotherTask returns the cause with which an errgroup cancels its context. It
// matches the sentinels of a failed acquire, and the given ones.
func failureOfAnotherTask(more ...error) error {
	return fmt.Errorf("order 1: %w", &holdfast.LockError{
		Op: "acquire", Name: "lock:orders:1",
		Err: errors.Join(append(more, unavailable, timedOut, holdfast.ErrNotAcquired)...),
	})
}

// Each call waits for a busy lock when its context is canceled.
func TestACanceledCallDoesNotMatchTheFailureOfAnotherCall(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		h := s.Acquire(s.Other)
		defer s.Unlock(h)
		_, refusal := s.Lock.TryLock(s.Context(), 0, 0)
		for _, cause := range []error{
			refusal, failureOfAnotherTask(lost, closed), holdfast.ErrNotAcquired, &holdfast.RateLimitError{},
			fmt.Errorf("order 1: %w", lost), errors.Join(errors.New("declined"), closed),
		} {
			ctx, cancel := context.WithCancelCause(s.Context())
			time.AfterFunc(time.Second, func() { cancel(cause) })
			_, err := s.Lock.Lock(ctx)
			for _, sentinel := range sentinels {
				if got, want := errors.Is(err, sentinel), sentinel == canceled; got != want {
					s.Errorf("%q matches %q: got %v, want %v", err, sentinel, got, want)
				}
			}
			if limit := (*holdfast.RateLimitError)(nil); errors.As(err, &limit) {
				s.Errorf("%q: got a RateLimitError, want none", err)
			}
			if cause != holdfast.ErrNotAcquired && !errors.Is(err, cause) {
				s.Errorf("%q: got no match with the cause itself, want one", err)
			}
		}
	})
}

func TestACanceledCallMatchesTheApplicationsOwnCause(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		errShutdown := errors.New("shutting down")
		ctx, cancel := context.WithCancelCause(z.Ctx())
		cancel(fmt.Errorf("signal: %w", errShutdown))
		_, err := z.Lock.Lock(ctx)
		z.WantError("Lock", err, errShutdown)
	})
}

func TestAContextThatALostHoldCanceledGivesErrLost(t *testing.T) {
	fixture.ForEachKind(t, func(s *fixture.ThreeServers) {
		held := s.Acquire(s.Lock, holdfast.WithLease(time.Second)).Context(s.Context())
		tasks, cancel := context.WithCancelCause(held) // as in errgroup.WithContext
		defer cancel(nil)
		<-tasks.Done()
		if _, err := s.Links[0].Client.RLock("stock").Lock(tasks); !errors.Is(err, lost) {
			s.Errorf("got %v, want ErrLost", err)
		}
	})
}

// Programs often forward a loss to a context of their own, and then check what they still hold.
func TestIsHeldIgnoresACancellationThatWrapsALoss(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		ctx, cancel := context.WithCancelCause(z.MustLock(z.Lock).Context(z.Ctx()))
		cancel(fmt.Errorf("leadership ended: %w", lost))
		if held, err := z.Lock.IsHeld(ctx); !held || err != nil {
			z.Errorf("got %v and %v, want true and nil", held, err)
		}
	})
}
