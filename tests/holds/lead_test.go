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

// Of many one leads; when it resigns another one follows.
func TestLead(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		ctx, cancel := context.WithCancel(z.Ctx())
		defer cancel()
		r, all := new(fixture.OverlapCounter), sync.WaitGroup{}
		for range 5 {
			lock := kind.Lock(z.DirectClient(), "orders")
			all.Go(func() {
				z.WantError("Lead", holdfast.Lead(ctx, lock, func(ctx context.Context, hold holdfast.Hold) error {
					r.Enter()
					defer r.Leave()
					z.WantError("the hold", hold.Err(), nil)
					if r.Turns.Load() >= 8 {
						cancel()
						<-ctx.Done()
					}
					return errors.New("it resigns")
				}), nil)
			})
		}
		all.Wait()
		if r.Overlaps.Load() > 0 {
			z.Errorf("%d times two led at once", r.Overlaps.Load())
		}
		z.AwaitFree(fixture.Slack)
	})
}

func TestLeadGoesOnAfterALoss(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		ctx, cancel := context.WithCancel(z.Ctx())
		defer cancel()
		terms := 0
		z.WantError("Lead", holdfast.Lead(ctx, z.Lock, func(led context.Context, _ holdfast.Hold) error {
			if terms++; terms == 2 {
				cancel()
				return nil
			}
			z.Exec("DEL", "orders")
			<-led.Done()
			z.WantError("the cause", context.Cause(led), holdfast.ErrLost)
			return led.Err()
		}), nil)
		if terms != 2 {
			z.Errorf("led %d times, want 2", terms)
		}
	})
}

// What can never succeed is told at once.
func TestLeadOfWhatIsNotPossible(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		never := func(context.Context, holdfast.Hold) error { z.Error("it leads"); return nil }
		once := z.Client.RLock("orders", holdfast.WithoutReentry())
		h := z.MustLock(once)
		closed := z.DirectClient()
		if err := closed.Close(); err != nil {
			z.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			z.WantError("without a name", holdfast.Lead(z.Ctx(), z.Client.RLock(""), never), holdfast.ErrInvalidName)
			z.WantError("with a lease of nothing", holdfast.Lead(z.Ctx(), z.Client.RLock("orders", holdfast.WithRenewedLease(1)), never), holdfast.ErrInvalidDuration)
			z.WantError("with the hold's context", holdfast.Lead(h.Context(z.Ctx()), once, never), holdfast.ErrDeadlock)
			z.WantError("with a closed client", holdfast.Lead(z.Ctx(), closed.RLock("orders"), never), holdfast.ErrClosed)
			for _, l := range []holdfast.Lock{nil, z.Client.FencedLock("orders", holdfast.WithWaiterLease(time.Second)), z.Client.MultiLock(), z.Client.RedLock(once)} {
				if err := holdfast.Lead(z.Ctx(), l, never); err == nil {
					z.Errorf("%v: got no error", l)
				}
			}
			if err := holdfast.Lead(z.Ctx(), once, nil); err == nil {
				z.Error("without a function: got no error")
			}
		}()
		z.Await(5*time.Second, "all are told", done)
		z.MustUnlock(h)
	})
}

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

// What the function returns is logged, and so is what Redis says.
func TestLeadLogs(t *testing.T) {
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
		select {
		case line := <-lines:
			if line != "holdfast: leader election or leader function failed lock=multi(orders, stock) error=no reports today" {
				z.Errorf("got %q", line)
			}
		default:
			z.Error("nothing was logged")
		}
	})
}

// A function that ends because Lead's ctx did has not failed.
func TestLeadLogsNoCleanShutdown(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		lines := make(chan string, 100)
		lock := z.DirectClient(holdfast.WithLogger(slog.New(fixture.LogLines(lines)))).RLock("orders")
		for _, row := range []struct {
			name   string
			ends   func(ctx context.Context) error
			logged string // nothing: no line
		}{
			{"its error", func(ctx context.Context) error { return ctx.Err() }, ""},
			{"its cause", context.Cause, ""},
			{"wrapped", func(ctx context.Context) error { return fmt.Errorf("report: %w", ctx.Err()) }, ""},
			{"what a lock says", func(ctx context.Context) error { _, err := z.Client.RLock("stock").Lock(ctx); return err }, ""},
			{"beside an error", func(ctx context.Context) error { return errors.Join(ctx.Err(), errors.New("not saved")) }, "not saved"},
		} {
			ctx, cancel := context.WithCancelCause(z.Ctx())
			z.WantError("Lead", holdfast.Lead(ctx, lock, func(ctx context.Context, _ holdfast.Hold) error {
				cancel(errors.New("the program ends"))
				<-ctx.Done()
				return row.ends(ctx)
			}), nil)
			line := ""
			select {
			case line = <-lines:
			default:
			}
			if (line == "") != (row.logged == "") || !strings.Contains(line, row.logged) {
				t.Errorf("%s: got the line %q, want one that says %q", row.name, line, row.logged)
			}
		}
	})
}

// A context whose hold of the lock was lost never gets it again.
func TestLeadWithALostHold(t *testing.T) {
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
