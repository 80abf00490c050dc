package holdfast_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Do joins a loss with the error of its function. The documented switch must report the
// loss whatever that other error is.
func TestDocumentedSwitchReportsALoss(t *testing.T) {
	for _, other := range []error{holdfast.ErrUnavailable, holdfast.ErrNotAcquired, context.Canceled} {
		redistest.RunVirtual(t, other.Error(), func(t *testing.T) {
			server := redistest.StartMiniredis(t)
			client, err := holdfast.New(server.Client(t),
				holdfast.WithWatchdogTimeout(600*time.Millisecond), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			err = client.RLock("lock:orders:42").Do(t.Context(), func(ctx context.Context) error {
				server.SetError("LOADING")
				<-ctx.Done()
				return other
			})
			if !errors.Is(err, holdfast.ErrLost) || !errors.Is(err, other) {
				t.Fatalf("got %v, want ErrLost and %v", err, other)
			}
			if got, want := status(err), http.StatusInternalServerError; got != want {
				t.Errorf("got status %d, want %d", got, want)
			}
		})
	}
}
