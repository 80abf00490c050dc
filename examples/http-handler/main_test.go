package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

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

func TestPayReportsABusyOrderAsAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		holdfasttest.Busy(t, client.RLock("lock:order"))
		if got := status(t.Context(), client, func(context.Context) error { return nil }); got != 409 {
			t.Errorf("got status %d, want 409", got)
		}
	})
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
