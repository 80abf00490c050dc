package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// The wait survives a brief outage, and never mistakes a long one for a release.
func TestWaitUntilFreeSucceedsOnlyAfterARelease(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		lock := s.Client.RLock("lock:import")
		result := make(chan error, 1)
		wait := func() { result <- waitUntilFree(ctx, lock) }
		if when == outage.Before {
			wait()
		} else {
			_ = lock.Do(ctx, func(ctx context.Context) error {
				go wait()
				synctest.Wait()
				err := s.Work(ctx)
				if len(result) > 0 {
					t.Error("the wait ended while the lock was held")
				}
				return err
			})
		}
		want := context.DeadlineExceeded
		if when == outage.Never || when == outage.Briefly {
			want = nil
		}
		if err := <-result; !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	})
}

func TestWaitUntilFreeReturnsTheErrorOfObserve(t *testing.T) {
	client := holdfasttest.NewClient(t)
	lock := client.RLock("lock:import")
	_ = client.Close()
	if err := waitUntilFree(t.Context(), lock); !errors.Is(err, holdfast.ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}
