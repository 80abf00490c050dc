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

func TestRunOnceFailsOnlyIfTheJobDidNotComplete(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		err := runOnce(t.Context(), s.Client.RLock("lock:job"), time.Now(), s.Work)
		if want := outage.WantError(when); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	})
}

// The first scheduler's release is retried after the outage, and still keeps the lock for
// the minimum hold time. A scheduler that is later than that skips the run itself.
func TestAnOutageAfterTheJobDoesNotLetAnotherSchedulerRepeatIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := holdfasttest.NewClient(t)
		second := holdfasttest.NewPeer(t, first)
		scheduled, runs := time.Now(), 0
		ctx, cancel := context.WithTimeout(t.Context(), interval/10) // limits the release
		defer cancel()
		err := runOnce(ctx, first.RLock("lock:job"), scheduled, func(context.Context) error {
			runs++
			holdfasttest.Down(t, first)
			return nil
		})
		if err != nil {
			t.Errorf("got %v, want nil", err)
		}
		holdfasttest.Up(t, first)
		for time.Since(scheduled) < interval {
			_ = runOnce(t.Context(), second.RLock("lock:job"), scheduled, func(context.Context) error { runs++; return nil })
			time.Sleep(interval / 20)
		}
		if runs != 1 {
			t.Errorf("got %d runs, want 1", runs)
		}
	})
}

// ErrNotAcquired from the job is returned. The minimum hold time then keeps the lock
// busy, so a second run is skipped and returns nil.
func TestRunOnceIgnoresOnlyItsOwnBusyLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		nestedLockIsBusy := func(context.Context) error { return holdfast.ErrNotAcquired }
		if err := runOnce(t.Context(), client.RLock("lock:job"), time.Now(), nestedLockIsBusy); err == nil {
			t.Error("a job that fails: got nil, want its error")
		}
		if err := runOnce(t.Context(), client.RLock("lock:job"), time.Now(), nestedLockIsBusy); err != nil {
			t.Errorf("a run whose lock is busy: got %v, want nil", err)
		}
	})
}
