package tests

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
)

// Of many one leads; when it resigns another one follows.
func TestLead(t *testing.T) {
	onEachSingle(t, func(z *hazard, kind single) {
		ctx, cancel := context.WithCancel(z.ctx())
		defer cancel()
		r, all := new(register), sync.WaitGroup{}
		for range 5 {
			lock := kind.lock(z.direct(), "orders")
			all.Go(func() {
				z.want("Lead", holdfast.Lead(ctx, lock, func(ctx context.Context, hold holdfast.Hold) error {
					r.enter()
					defer r.leave()
					z.want("the hold", hold.Err(), nil)
					if r.turns.Load() >= 8 {
						cancel()
						<-ctx.Done()
					}
					return errors.New("it resigns")
				}), nil)
			})
		}
		all.Wait()
		if r.overlaps.Load() > 0 {
			z.Errorf("%d times two led at once", r.overlaps.Load())
		}
		z.freeWithin(slack)
	})
}

func TestLeadGoesOnAfterALoss(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, holdfast.WithWatchdogTimeout(shortLease))
		ctx, cancel := context.WithCancel(z.ctx())
		defer cancel()
		terms := 0
		z.want("Lead", holdfast.Lead(ctx, z.lock, func(led context.Context, _ holdfast.Hold) error {
			if terms++; terms == 2 {
				cancel()
				return nil
			}
			z.redis("DEL", "orders")
			<-led.Done()
			z.want("the cause", context.Cause(led), holdfast.ErrLost)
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
		z := newHazard(t)
		never := func(context.Context, holdfast.Hold) error { z.Error("it leads"); return nil }
		once := z.client.RLock("orders", holdfast.WithoutReentry())
		h := z.mustLock(once)
		closed := z.direct()
		if err := closed.Close(); err != nil {
			z.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			z.want("without a name", holdfast.Lead(z.ctx(), z.client.RLock(""), never), holdfast.ErrInvalidName)
			z.want("with a lease of nothing", holdfast.Lead(z.ctx(), z.client.RLock("orders", holdfast.WithRenewedLease(1)), never), holdfast.ErrInvalidDuration)
			z.want("with the hold's context", holdfast.Lead(h.Context(z.ctx()), once, never), holdfast.ErrDeadlock)
			z.want("with a closed client", holdfast.Lead(z.ctx(), closed.RLock("orders"), never), holdfast.ErrClosed)
			for _, l := range []holdfast.Lock{nil, z.client.FencedLock("orders", holdfast.WithWaiterLease(time.Second)), z.client.MultiLock(), z.client.RedLock(once)} {
				if err := holdfast.Lead(z.ctx(), l, never); err == nil {
					z.Errorf("%v: got no error", l)
				}
			}
			if err := holdfast.Lead(z.ctx(), once, nil); err == nil {
				z.Error("without a function: got no error")
			}
		}()
		z.waitFor(5*time.Second, "all are told", done)
		z.mustUnlock(h)
	})
}

func TestLeadRequiresAnExclusiveLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		c := z.client
		a, b := c.ReadWriteLock("a"), c.ReadWriteLock("b")
		for _, row := range []struct {
			name    string
			lock    holdfast.Lock
			refusal string // empty if the lock is accepted
		}{
			{"read lock", a.ReadLock(), "not exclusive"},
			{"read locks", c.MultiLock(a.ReadLock(), b.ReadLock()), "not exclusive"},
			{"nested read locks", c.MultiLock(c.MultiLock(a.ReadLock()), b.ReadLock()), "not exclusive"},
			{"quorum of read locks", c.RedLock(a.ReadLock(), z.direct().ReadWriteLock("b").ReadLock()), "must be plain locks"},
			{"write lock", a.WriteLock(), ""},
			{"read and write lock", c.MultiLock(a.ReadLock(), b.WriteLock()), ""},
		} {
			ctx, cancel := context.WithCancel(z.ctx())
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
		z := newHazard(t)
		lines := make(chan string, 100)
		c := z.direct(holdfast.WithLogger(slog.New(logLines(lines))))
		ctx, cancel := context.WithCancel(z.ctx())
		defer cancel()
		z.want("Lead", holdfast.Lead(ctx, c.MultiLock(c.RLock("orders"), c.RLock("stock")), func(context.Context, holdfast.Hold) error {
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
		z := newHazard(t)
		lines := make(chan string, 100)
		lock := z.direct(holdfast.WithLogger(slog.New(logLines(lines)))).RLock("orders")
		for _, row := range []struct {
			name   string
			ends   func(ctx context.Context) error
			logged string // nothing: no line
		}{
			{"its error", func(ctx context.Context) error { return ctx.Err() }, ""},
			{"its cause", context.Cause, ""},
			{"wrapped", func(ctx context.Context) error { return fmt.Errorf("report: %w", ctx.Err()) }, ""},
			{"what a lock says", func(ctx context.Context) error { _, err := z.client.RLock("stock").Lock(ctx); return err }, ""},
			{"beside an error", func(ctx context.Context) error { return errors.Join(ctx.Err(), errors.New("not saved")) }, "not saved"},
		} {
			ctx, cancel := context.WithCancelCause(z.ctx())
			z.want("Lead", holdfast.Lead(ctx, lock, func(ctx context.Context, _ holdfast.Hold) error {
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

// logLines writes each line of a log.
type logLines chan<- string

func (logLines) Enabled(context.Context, slog.Level) bool { return true }
func (l logLines) Handle(_ context.Context, r slog.Record) error {
	line := r.Message
	r.Attrs(func(a slog.Attr) bool { line += " " + a.String(); return true })
	l <- line
	return nil
}
func (l logLines) WithAttrs([]slog.Attr) slog.Handler { return l }
func (l logLines) WithGroup(string) slog.Handler      { return l }

// A context whose hold of the lock was lost never gets it again.
func TestLeadWithALostHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		h := z.mustLock(z.lock)
		if _, err := z.other.ForceUnlock(z.ctx()); err != nil {
			z.Fatal(err)
		}
		ctx := context.WithoutCancel(h.Context(z.ctx()))
		z.want("Unlock", h.Unlock(z.ctx()), holdfast.ErrLost)
		z.want("Lead", holdfast.Lead(ctx, z.lock, func(context.Context, holdfast.Hold) error { return nil }), holdfast.ErrLost)
	})
}
