package holding_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// A slowWriter takes longer for a record than a cancellation waits.
type slowWriter struct{}

func (slowWriter) Write(p []byte) (int, error) {
	time.Sleep(10 * time.Millisecond)
	return len(p), nil
}

func newSlowlyLoggingClient(t *testing.T, opts ...holdfast.Option) *holdfast.Client {
	return holdfasttest.NewClient(t, append(opts, holdfast.WithLogger(slog.New(slog.NewTextHandler(slowWriter{}, nil))))...)
}

// wantCanceledAfter waits until work is canceled, and checks how long that takes.
func wantCanceledAfter(work context.Context, t *testing.T, want time.Duration) {
	t.Helper()
	start := time.Now()
	<-work.Done()
	if got := time.Since(start); got != want {
		t.Errorf("got a cancellation after %v, want %v", got, want)
	}
}

func TestAResumedProcessCancelsItsWorkWithoutWaitingForTheLogger(t *testing.T) {
	t.Parallel()
	type (
		clients = []*holdfast.Client
		work    = func(context.Context) error
	)
	quorum := func(c clients) holdfast.Lock {
		return c[0].RedLock(c[0].RLock("a"), c[1].RLock("a"), c[2].RLock("a"))
	}
	for kind, do := range map[string]func(context.Context, clients, work) error{
		"plain": func(ctx context.Context, c clients, fn work) error { return c[0].RLock("a").Do(ctx, fn) },
		"fixed lease": func(ctx context.Context, c clients, fn work) error {
			return c[0].RLock("a").Do(ctx, fn, holdfast.WithLease(30*time.Second))
		},
		"reentry": func(ctx context.Context, c clients, fn work) error {
			return c[0].RLock("a").Do(ctx, func(ctx context.Context) error { return c[0].RLock("a").Do(ctx, fn) })
		},
		"semaphore": func(ctx context.Context, c clients, fn work) error {
			return c[0].Semaphore("a", holdfast.WithInitialPermits(1)).Do(ctx, 1, fn)
		},
		"multi": func(ctx context.Context, c clients, fn work) error {
			return c[0].MultiLock(c[0].RLock("a"), c[1].RLock("b")).Do(ctx, fn)
		},
		"multi of one": func(ctx context.Context, c clients, fn work) error {
			return c[0].MultiLock(c[0].RLock("a")).Do(ctx, fn)
		},
		"quorum": func(ctx context.Context, c clients, fn work) error { return quorum(c).Do(ctx, fn) },
		"multi with a quorum": func(ctx context.Context, c clients, fn work) error {
			return c[0].MultiLock(quorum(c), c[1].RLock("b")).Do(ctx, fn)
		},
		"leader": func(ctx context.Context, c clients, fn work) error {
			ctx, resign := context.WithCancel(ctx)
			defer resign()
			return holdfast.Lead(ctx, c[0].RLock("a"), func(ctx context.Context, _ holdfast.Hold) error {
				defer resign()
				return fn(ctx)
			})
		},
	} {
		t.Run(kind, func(t *testing.T) {
			const window = 29700 * time.Millisecond
			delays := map[time.Duration]time.Duration{window + 5*time.Millisecond: 0, time.Minute: 0}
			if kind == "plain" || kind == "multi of one" { // no other member's renewal is overdue
				delays[window+time.Millisecond] = 2 * time.Millisecond
				delays[window+4*time.Millisecond] = time.Millisecond
			}
			for pause, want := range delays {
				synctest.Test(t, func(t *testing.T) {
					c := clients{newSlowlyLoggingClient(t), newSlowlyLoggingClient(t), newSlowlyLoggingClient(t)}
					err := do(t.Context(), c, func(ctx context.Context) error {
						synctest.Wait() // for the last member of a quorum
						holding.Pause(pause, ctx)
						wantCanceledAfter(ctx, t, want)
						return nil
					})
					if err == nil && kind != "leader" {
						t.Error("got no error from Do, want ErrLost")
					}
				})
			}
		})
	}
}

// The pause ends together with the trust window of a long lease. The watchdog reports that
// loss first, because its renewal was due first, but the short lease has long expired.
func TestATimelyLossDoesNotDelayAnOverdueOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The first renewal is early by up to a thirtieth of this timeout, and must not precede the pause.
		c := newSlowlyLoggingClient(t, holdfast.WithWatchdogTimeout(time.Second))
		_ = c.RLock("long", holdfast.WithRenewedLease(30*time.Second)).Do(t.Context(), func(long context.Context) error { // reports the loss
			time.Sleep(9900 * time.Millisecond)
			return c.RLock("short", holdfast.WithRenewedLease(time.Second)).Do(t.Context(), func(short context.Context) error {
				holding.Pause(19800*time.Millisecond, long, short)
				wantCanceledAfter(short, t, 0)
				return nil
			})
		})
	})
}
