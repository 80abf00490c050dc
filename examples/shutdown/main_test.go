package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/examples/internal/outage"
)

// For each timing of an outage, runToCompletion returns the expected error. The end of
// the caller's context does not interrupt work that has started.
func TestRunToCompletionFailsOnlyIfTheWorkDidNotComplete(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // expires during long work
		defer cancel()
		err := runToCompletion(ctx, s.Client.RLock("lock:report"), s.Work)
		if want := outage.WantError(when); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	})
}
