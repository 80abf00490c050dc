package engine

import (
	"context"
	"testing"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/tracing"
)

// A span's outcome depends on what ended the wait, not on what else the error reports.
func TestOutcomesOfSpans(t *testing.T) {
	t.Parallel()
	late, end := context.WithTimeout(context.Background(), 0)
	defer end()
	for _, c := range []struct {
		ctx  context.Context
		err  error
		want tracing.Outcome
	}{
		{context.Background(), nil, tracing.Acquired},
		{context.Background(), locking.ErrNotAcquired, tracing.NotAcquired},
		{late, locking.ErrNotAcquired, tracing.NotAcquired}, // ctx ended after the wait
		{late, backend.WithContextError(late, locking.ErrNotAcquired), tracing.Cancelled},
		{late, backend.WithContextError(late, backend.PublicError(backend.ErrNoReply)), tracing.Cancelled},
		{context.Background(), locking.ErrClosed, tracing.Cancelled},
		{context.Background(), backend.PublicError(backend.ErrNoReply), tracing.Error},
	} {
		if got := Outcome(c.ctx, c.err); got != c.want {
			t.Errorf("%v: got %s, want %s", c.err, got, c.want)
		}
	}
}
