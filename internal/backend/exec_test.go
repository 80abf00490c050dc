package backend

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
)

// No PING gets a reply, so every send that needs a verified connection is withdrawn. The
// operation counts as not executed only if that applies to all of its sends. A withdrawn
// duplicate must not hide a first send that Redis has executed without replying. Both
// cases fail with ErrNoReply, and no withdrawn send is executed once replies resume.
func TestAnOperationIsNotExecutedOnlyIfEverySendWasWithdrawn(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name           string
		exec           func(ctx context.Context, b *Backend) Result
		wantClass      script.Class
		wantExecutions int
	}{
		{"every send is withdrawn", func(ctx context.Context, b *Backend) Result {
			return b.ExecOnce(ctx, ctx, nil, true, incrementOp("orders"))
		}, script.NotExecuted, 0},
		{"only the duplicates are withdrawn", func(ctx context.Context, b *Backend) Result {
			return b.Exec(ctx, ctx, nil, incrementOp("orders"))
		}, script.Unknown, 1},
	} {
		redistest.RunVirtual(t, test.name, func(t *testing.T) {
			b, server, proxy := newBackend(t)
			if err := b.Exec(t.Context(), t.Context(), nil, incrementOp("warm-up")).Replies[0].Err; err != nil {
				t.Fatal(err)
			}
			proxy.Decide(func(faultproxy.Command) faultproxy.Decision { return faultproxy.DropReply })
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			result := test.exec(ctx, b)
			err := result.Replies[0].Err
			if got := script.ClassOf(err); got != test.wantClass || !errors.Is(err, ErrNoReply) {
				t.Errorf("got %v of class %d, want ErrNoReply of class %d", err, got, test.wantClass)
			}
			if got := len(result.Unanswered); got != test.wantExecutions {
				t.Errorf("unanswered sends: got %d, want %d", got, test.wantExecutions)
			}

			proxy.Decide(nil)
			time.Sleep(time.Minute) // a send that is still queued would go out now
			if got, _ := server.Do(t.Context(), "GET", "orders").Int(); got != test.wantExecutions {
				t.Errorf("executions: got %d, want %d", got, test.wantExecutions)
			}
		})
	}
}
