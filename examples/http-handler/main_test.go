package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

func status(ctx context.Context, client *holdfast.Client, charge func(context.Context) error) int {
	w := httptest.NewRecorder()
	pay(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/", nil), client.RLock("lock:order"), charge)
	return w.Code
}

// An outage before the charge yields 503, and one that interrupts it yields 500. A brief
// outage, or one after the charge, still yields 200.
func TestPayInvitesARetryOnlyIfTheChargeDidNotStart(t *testing.T) {
	want := map[outage.Time]int{
		outage.Never: 200, outage.Before: 503, outage.Briefly: 200, outage.During: 500, outage.After: 200,
	}
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		if got := status(t.Context(), s.Client, s.Work); got != want[when] {
			t.Errorf("got status %d, want %d", got, want[when])
		}
	})
}

// docs/testing.md quotes this test and the next.
func TestPayReportsABusyOrderAsAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // skips the wait
		order := holdfasttest.NewClient(t).RLock("lock:orders:42")
		holdfasttest.Busy(t, order)

		w := httptest.NewRecorder()
		pay(w, httptest.NewRequest("POST", "/", nil), order, func(context.Context) error { return nil })
		if w.Code != http.StatusConflict {
			t.Errorf("got status %d, want 409", w.Code)
		}
	})
}

func TestPayReportsALostLockAsAFailure(t *testing.T) {
	order := holdfasttest.NewClient(t).RLock("lock:orders:42")

	w := httptest.NewRecorder()
	pay(w, httptest.NewRequest("POST", "/", nil), order, func(ctx context.Context) error {
		holdfasttest.Lose(t, order)
		return ctx.Err() // already canceled
	})
	if w.Code != http.StatusInternalServerError {
		t.Errorf("got status %d, want 500", w.Code)
	}
}

// A nested lock or a downstream call can fail with the errors of an acquire. The status
// is then 500, not 409 or 503, which would invite a retry.
func TestPayDoesNotMistakeTheErrorOfTheChargeForItsOwn(t *testing.T) {
	client := holdfasttest.NewClient(t)
	for _, err := range []error{holdfast.ErrNotAcquired, holdfast.ErrUnavailable, context.DeadlineExceeded} {
		if got := status(t.Context(), client, func(context.Context) error { return err }); got != 500 {
			t.Errorf("a charge that fails with %q: got status %d, want 500", err, got)
		}
	}
}

func TestPayFinishesAfterTheCustomerDisconnects(t *testing.T) {
	request, disconnect := context.WithCancel(t.Context())
	got := status(request, holdfasttest.NewClient(t), func(ctx context.Context) error {
		disconnect()
		return ctx.Err()
	})
	if got != 200 {
		t.Errorf("got status %d, want 200", got)
	}
}

func TestPayStopsWaitingWhenTheCustomerDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		free := holdfasttest.Busy(t, client.RLock("lock:order"))
		request, disconnect := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Millisecond, disconnect)
		var handler sync.WaitGroup
		handler.Go(func() {
			status(request, client, func(context.Context) error {
				t.Error("got a charge for a customer who left during the wait, want none")
				return nil
			})
		})
		time.Sleep(200 * time.Millisecond)
		free()
		handler.Wait()
	})
}

// The status is 500 even if the charge ignores the loss.
func TestPayCancelsTheChargeWhenTheLockIsLost(t *testing.T) {
	client := holdfasttest.NewClient(t)
	got := status(t.Context(), client, func(ctx context.Context) error {
		holdfasttest.Lose(t, client.RLock("lock:order"))
		if err := context.Cause(ctx); !errors.Is(err, holdfast.ErrLost) {
			t.Errorf("the cause of the charge's context: got %v, want ErrLost", err)
		}
		return nil
	})
	if got != 500 {
		t.Errorf("got status %d, want 500", got)
	}
}

func TestPayUnlocksAfterAPanic(t *testing.T) {
	client := holdfasttest.NewClient(t)
	func() {
		defer func() { _ = recover() }() // as net/http does
		status(t.Context(), client, func(context.Context) error { panic("bug") })
	}()
	if got := status(t.Context(), client, func(context.Context) error { return nil }); got != 200 {
		t.Errorf("the next request: got status %d, want 200", got)
	}
}
