package telemetry

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// longName returns a name of 4,096 bytes that has id in its middle.
func longName(id byte) string {
	return "lock:" + strings.Repeat("a", 2000) + string(id) + strings.Repeat("b", 2086) + ".png"
}

// wantShortened fails the test if text has a long part of a longName.
func wantShortened(t *testing.T, what, text string) {
	t.Helper()
	if strings.Contains(text, strings.Repeat("a", maxNameBytes)) {
		t.Errorf("%s: got a whole name in %d bytes, want a shortened one: %.130q", what, len(text), text)
	}
}

// The two names differ only in a byte that their shortened forms omit.
func TestLongNamesAreShortAndDistinctInTelemetry(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		r := fixture.NewRecorder()
		c := z.DirectClient(r.Options()...)
		z.MustUnlock(z.MustLock(c.RLock(longName('1'))))
		z.MustUnlock(z.MustLock(c.RLock(longName('2'))))
		z.WantError("Wait", c.CountDownLatch(longName('3')).Wait(z.Ctx()), nil)
		z.WantError("Acquire", c.RateLimiter(longName('4'), 1, time.Second).Acquire(z.Ctx(), 1), nil)
		for _, span := range r.AllEnded(z) {
			wantShortened(z.T, span.Name(), attributeOf(span.Attributes(), tracing.AttrName))
		}
		series := sums(z.T, r, tracing.MetricHeld, tracing.AttrName)
		if len(series) != 2 {
			z.Errorf("got %d series, want 2", len(series))
		}
		for name := range series {
			wantShortened(z.T, tracing.MetricHeld, name)
		}
	})
}

func TestALongNameHasShortErrorsLogsAndSpans(t *testing.T) {
	t.Parallel()
	name := longName('1')
	for kind, open := range map[string]func(c []*holdfast.Client) holdfast.Lock{
		"plain": func(c []*holdfast.Client) holdfast.Lock { return c[0].RLock(name) },
		"multi": func(c []*holdfast.Client) holdfast.Lock { return c[0].MultiLock(c[0].FairLock(name), c[1].RLock(name)) },
		"quorum": func(c []*holdfast.Client) holdfast.Lock {
			return c[0].RedLock(c[0].RLock(name), c[1].RLock(name))
		},
	} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			var log fixture.Log
			ctx, r, z, second := context.Background(), fixture.NewRecorder(), fixture.New(t), fixture.New(t)
			options := r.Options(holdfast.WithLogger(log.Logger()))
			clients := []*holdfast.Client{z.DirectClient(options...), second.DirectClient(options...)}
			l := open(clients)
			want := func(op string, err, target error) {
				t.Helper()
				z.WantError(op, err, target)
				wantShortened(t, op, fmt.Sprint(err))
				if failure := new(holdfast.LockError); !errors.As(err, &failure) || !strings.Contains(failure.Name, name) {
					t.Errorf("%s: got %.130q, want a LockError with the whole name", op, err)
				}
			}

			h := z.MustLock(l)
			_, err := l.TryLock(ctx, time.Second, 0)
			want("TryLock of a busy lock", err, holdfast.ErrNotAcquired)
			z.Server.Kill()
			second.Server.Kill()
			_, err = l.TryLock(ctx, 5*time.Second, 0)
			want("TryLock in an outage", err, holdfast.ErrUnavailable)
			<-h.Done()
			want("Unlock", h.Unlock(ctx), holdfast.ErrLost)

			for _, c := range clients {
				_ = c.Close()
			}
			if len(log.Lines(t, "holdfast: hold lost")) == 0 {
				t.Error("got no message about the loss, want one")
			}
			wantShortened(t, "the log", log.Text(t))
			for _, span := range r.AllEnded(t) {
				wantShortened(t, span.Name(), fmt.Sprint(span.Status(), span.Attributes(), span.Events()))
			}
		})
	}
}

func TestUsageErrorsShortenALongName(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		ctx, c, name := z.Ctx(), z.Client, longName('1')
		work := func(context.Context) error { return nil }
		_, countErr := c.CountDownLatch(name).TrySetCount(ctx, -1)
		for i, err := range []error{
			countErr,
			c.CountDownLatch(name).CountDownOnce(ctx, ""),
			c.RLock(name+"x").Do(ctx, work),
			c.MultiLock(c.RLock(name), c.FairLock(name)).Do(ctx, work),
			c.MultiLock(c.RLock(name+"x")).Do(ctx, work),
			c.RedLock(c.RLock(name), c.RLock(name)).Do(ctx, work),
			c.RedLock(c.RLock(name), c.RLock(longName('2'))).Do(ctx, work),
			c.RedLock(c.FairLock(name)).Do(ctx, work),
			c.RedLock(c.FencedLock(name)).Do(ctx, work),
			c.RedLock(c.ReadWriteLock(name).WriteLock()).Do(ctx, work),
			c.Semaphore(name).Do(ctx, -1, work),
			c.Semaphore(name).AddPermits(ctx, 1<<40),
			c.PermitSemaphore(name).Release(ctx),
			c.PermitSemaphore(name).Release(ctx, "x"),
			c.RateLimiter(name, 1, time.Second).Acquire(ctx, -1),
		} {
			if err == nil {
				z.Errorf("call %d: got no error, want one", i)
			}
			wantShortened(z.T, fmt.Sprint("call ", i), fmt.Sprint(err))
		}
	})
}
