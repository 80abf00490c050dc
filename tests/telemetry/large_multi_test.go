package telemetry

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

const (
	manyMembers  = 200
	maxNameBytes = 1024
	maxTextBytes = 7000 // of an error, or of a log line, which repeats the name
)

func largeMulti(c *holdfast.Client, members int) holdfast.Lock {
	var locks []holdfast.Lock
	for _, name := range fixture.NumberedNames("order:%035d", members) {
		locks = append(locks, c.RLock(name))
	}
	return c.MultiLock(locks...)
}

func wantAtMost(t *testing.T, what, text string, limit int) {
	t.Helper()
	if len(text) > limit {
		t.Errorf("%s: got %d bytes, want at most %d: %.130q", what, len(text), limit, text)
	}
}

// The two locks differ only in a member that their shortened names omit.
func TestLargeMultiLocksHaveShortDistinctNamesInTelemetry(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		for _, opts := range [][]holdfast.Option{nil, {holdfast.WithMetricNames(strings.ToUpper)}} {
			r := fixture.NewRecorder()
			c := z.DirectClient(r.Options(opts...)...)
			z.MustUnlock(z.MustLock(largeMulti(c, manyMembers)))
			z.MustUnlock(z.MustLock(largeMulti(c, manyMembers+1)))
			for _, span := range r.AllEnded(z) {
				for _, a := range span.Attributes() {
					wantAtMost(z.T, span.Name(), a.Value.Emit(), maxNameBytes)
				}
			}
			series := sums(z.T, r, tracing.MetricHeld, tracing.AttrName)
			if len(series) != 2 {
				z.Errorf("got %d series, want 2", len(series))
			}
			for name := range series {
				wantAtMost(z.T, tracing.MetricHeld, name, maxNameBytes)
			}
		}
	})
}

func TestALargeMultiLockHasShortErrorsAndLogs(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var log fixture.Log
		ctx, r := context.Background(), fixture.NewRecorder()
		c := z.DirectClient(r.Options(holdfast.WithLogger(log.Logger()))...)
		l := largeMulti(c, manyMembers)
		want := func(op string, err, target error) {
			z.Helper()
			z.WantError(op, err, target)
			wantAtMost(z.T, op, fmt.Sprint(err), maxTextBytes)
			var failure *holdfast.LockError
			if !errors.As(err, &failure) || strings.Count(failure.Name, "order:") != manyMembers {
				z.Errorf("%s: got %.130q, want a LockError whose Name lists all members", op, err)
			}
		}
		wantAtMost(z.T, "Do without a function", l.Do(ctx, nil).Error(), maxTextBytes)

		h := z.MustLock(l)
		z.Exec("FLUSHALL")
		want("Unlock after a loss", h.Unlock(ctx), holdfast.ErrLost)
		_, err := l.RemainingTTL(ctx)
		want("RemainingTTL", err, holdfast.ErrNotHeld)

		leading, resign := context.WithCancel(ctx)
		defer resign()
		_ = holdfast.Lead(leading, l, func(context.Context, holdfast.Hold) error {
			resign()
			return errors.New("out of stock")
		})

		_ = l.Do(ctx, func(held context.Context) error {
			h, err := l.Lock(held)
			if err != nil {
				z.Fatal(err)
			}
			z.Server.Kill()
			limited, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			want("Extend", h.Extend(limited, time.Minute), holdfast.ErrUnavailable)
			want("Unlock", h.Unlock(ctx), holdfast.ErrUnavailable)
			return nil
		})
		_, err = l.IsLocked(ctx)
		want("IsLocked", err, holdfast.ErrUnavailable)
		_, err = l.ForceUnlock(ctx)
		want("ForceUnlock", err, holdfast.ErrUnavailable)
		_, err = l.TryLock(ctx, 5*time.Second, 0)
		want("TryLock", err, holdfast.ErrUnavailable)

		_ = c.Close()
		for line := range strings.Lines(log.Text(z)) {
			wantAtMost(z.T, "log line", line, maxTextBytes)
		}
		for _, span := range r.AllEnded(z) {
			wantAtMost(z.T, "status of "+span.Name(), span.Status().Description, maxTextBytes)
		}
	})
}
