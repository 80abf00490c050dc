package holds

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Five clients compete. Whenever the leader resigns by returning, a new term begins, and
// no two terms overlap. After cancellation, every Lead returns nil and the lock is free.
func TestLeadElectsOneLeaderAtATime(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		ctx, cancel := context.WithCancel(z.Ctx())
		defer cancel()
		terms, candidates := new(fixture.OverlapCounter), sync.WaitGroup{}
		for range 5 {
			lock := kind.Lock(z.DirectClient(), "orders")
			candidates.Go(func() {
				z.WantError("Lead", holdfast.Lead(ctx, lock, func(ctx context.Context, hold holdfast.Hold) error {
					terms.Enter()
					defer terms.Leave()
					time.Sleep(10 * redistest.RoundTrip) // long enough for another term to overlap
					z.WantError("the hold", hold.Err(), nil)
					if terms.Turns.Load() >= 8 {
						cancel()
						<-ctx.Done()
					}
					return errors.New("resigning")
				}), nil)
			})
		}
		candidates.Wait()
		if terms.Overlaps.Load() > 0 {
			z.Errorf("got %d overlapping terms, want 0", terms.Overlaps.Load())
		}
		z.AwaitFree(longDelay + fixture.Slack)
	})
}

// A loss cancels the leader's context with ErrLost. Lead then acquires the lock again.
func TestLeadStartsANewTermAfterALoss(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		ctx, cancel := context.WithCancel(z.Ctx())
		defer cancel()
		terms := 0
		z.WantError("Lead", holdfast.Lead(ctx, z.Lock, func(term context.Context, _ holdfast.Hold) error {
			if terms++; terms == 2 {
				cancel()
				return nil
			}
			z.Exec("DEL", "orders")
			<-term.Done()
			z.WantError("the cause", context.Cause(term), holdfast.ErrLost)
			return term.Err()
		}), nil)
		if terms != 2 {
			z.Errorf("got %d terms, want 2", terms)
		}
	})
}

// Invalid arguments, a deadlock with the caller and a closed client end Lead with an
// error, and the function is never called.
func TestLeadReturnsPermanentErrorsInsteadOfRetrying(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		never := func(context.Context, holdfast.Hold) error { z.Error("the leader function was called"); return nil }
		nonReentrant := z.Client.RLock("orders", holdfast.WithoutReentry())
		h := z.MustLock(nonReentrant)
		closed := z.DirectClient()
		if err := closed.Close(); err != nil {
			z.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			z.WantError("without a name", holdfast.Lead(z.Ctx(), z.Client.RLock(""), never), holdfast.ErrInvalidName)
			z.WantError("with a lease of 1 ns", holdfast.Lead(z.Ctx(), z.Client.RLock("orders", holdfast.WithRenewedLease(1)), never), holdfast.ErrInvalidDuration)
			z.WantError("with the hold's context", holdfast.Lead(h.Context(z.Ctx()), nonReentrant, never), holdfast.ErrDeadlock)
			z.WantError("with a closed client", holdfast.Lead(z.Ctx(), closed.RLock("orders"), never), holdfast.ErrClosed)
			for _, l := range []holdfast.Lock{nil, z.Client.FencedLock("orders", holdfast.WithWaiterLease(time.Second)), z.Client.MultiLock(), z.Client.RedLock(nonReentrant, nonReentrant)} {
				if err := holdfast.Lead(z.Ctx(), l, never); err == nil {
					z.Errorf("%v: got no error, want one", l)
				}
			}
			if err := holdfast.Lead(z.Ctx(), nonReentrant, nil); err == nil {
				z.Error("without a function: got no error, want one")
			}
		}()
		z.Await(5*time.Second, "all calls have returned", done)
		z.MustUnlock(h)
	})
}

// Lead rejects a read lock, and a multi or quorum lock of only read locks, without
// calling its function. It accepts a write lock, and a multi lock that contains one.
func TestLeadRequiresAnExclusiveLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := z.Client
		a, b := c.ReadWriteLock("a"), c.ReadWriteLock("b")
		for _, row := range []struct {
			name    string
			lock    holdfast.Lock
			refusal string // empty if the lock is accepted
		}{
			{"read lock", a.ReadLock(), "not exclusive"},
			{"read locks", c.MultiLock(a.ReadLock(), b.ReadLock()), "not exclusive"},
			{"nested read locks", c.MultiLock(c.MultiLock(a.ReadLock()), b.ReadLock()), "not exclusive"},
			{"quorum of read locks", c.RedLock(a.ReadLock(), z.DirectClient().ReadWriteLock("b").ReadLock()), "must be plain locks"},
			{"write lock", a.WriteLock(), ""},
			{"read and write lock", c.MultiLock(a.ReadLock(), b.WriteLock()), ""},
		} {
			ctx, cancel := context.WithCancel(z.Ctx())
			led := false
			err := holdfast.Lead(ctx, row.lock, func(context.Context, holdfast.Hold) error {
				led = true
				cancel()
				return nil
			})
			cancel()
			switch {
			case row.refusal == "" && (!led || err != nil):
				z.Errorf("%s: got led=%v and %v, want a leader", row.name, led, err)
			case row.refusal != "" && (led || !strings.Contains(fmt.Sprint(err), row.refusal)):
				z.Errorf("%s: got led=%v and %v, want an error with %q", row.name, led, err, row.refusal)
			}
		}
	})
}

// The log line has the lock's name and the error. Lead itself returns nil once its
// context is canceled.
func TestLeadLogsTheErrorOfTheLeaderFunction(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		lines := make(chan string, 100)
		c := z.DirectClient(holdfast.WithLogger(slog.New(fixture.LogLines(lines))))
		ctx, cancel := context.WithCancel(z.Ctx())
		defer cancel()
		z.WantError("Lead", holdfast.Lead(ctx, c.MultiLock(c.RLock("orders"), c.RLock("stock")), func(context.Context, holdfast.Hold) error {
			cancel()
			return errors.New("no reports today")
		}), nil)
		fixture.FlushTelemetry(t)
		select {
		case line := <-lines:
			const want = "holdfast: leader election or leader function failed lock=multi(orders, stock) error=no reports today"
			if line != want {
				z.Errorf("got %q, want %q", line, want)
			}
		default:
			z.Error("got no log line, want one")
		}
	})
}

// A function that returns only the cancellation of Lead's context has not failed. Any
// other error that it returns with the cancellation is logged.
func TestLeadDoesNotLogACleanShutdown(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		lines := make(chan string, 100)
		lock := z.DirectClient(holdfast.WithLogger(slog.New(fixture.LogLines(lines)))).RLock("orders")
		for _, row := range []struct {
			name   string
			result func(ctx context.Context) error
			logged string // empty if nothing is logged
		}{
			{"the context's error", func(ctx context.Context) error { return ctx.Err() }, ""},
			{"the context's cause", context.Cause, ""},
			{"wrapped", func(ctx context.Context) error { return fmt.Errorf("report: %w", ctx.Err()) }, ""},
			{"the error of a canceled Lock", func(ctx context.Context) error { _, err := z.Client.RLock("stock").Lock(ctx); return err }, ""},
			{"joined with another error", func(ctx context.Context) error { return errors.Join(ctx.Err(), errors.New("not saved")) }, "not saved"},
		} {
			ctx, cancel := context.WithCancelCause(z.Ctx())
			z.WantError("Lead", holdfast.Lead(ctx, lock, func(ctx context.Context, _ holdfast.Hold) error {
				cancel(errors.New("shutting down"))
				<-ctx.Done()
				return row.result(ctx)
			}), nil)
			fixture.FlushTelemetry(t)
			line := ""
			select {
			case line = <-lines:
			default:
			}
			if (line == "") != (row.logged == "") || !strings.Contains(line, row.logged) {
				t.Errorf("%s: got the line %q, want one that contains %q", row.name, line, row.logged)
			}
		}
	})
}

// A context with a lost hold of the lock can never acquire that lock again, so Lead
// returns ErrLost instead of retrying.
func TestLeadFailsWithTheContextOfALostHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Lock)
		if _, err := z.Other.ForceUnlock(z.Ctx()); err != nil {
			z.Fatal(err)
		}
		ctx := context.WithoutCancel(h.Context(z.Ctx()))
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantError("Lead", holdfast.Lead(ctx, z.Lock, func(context.Context, holdfast.Hold) error { return nil }), holdfast.ErrLost)
	})
}
