package telemetry

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel/codes"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// Each case makes one call for two permits. Its span is a child of the caller's, and only
// a failure of Redis is an error. No metric of locks is recorded.
func TestARateLimiterReportsEachOutcome(t *testing.T) {
	t.Parallel()
	exhaust := func(z *fixture.Env) {
		z.WantError("Acquire", z.DirectClient().RateLimiter("payments", 5, time.Minute).Acquire(z.Ctx(), 5), nil)
	}
	for _, row := range []struct {
		name               string
		prepare            func(*fixture.Env)
		wait               time.Duration
		outcome, errorType string
	}{
		{"granted", func(*fixture.Env) {}, 0, "acquired", ""},
		{"refused", exhaust, time.Second, "not_acquired", ""},
		{"canceled", exhaust, time.Hour, "cancelled", ""},
		{"rejected", func(z *fixture.Env) { z.Exec("SET", "payments", "data") }, 0, "error", "WRONGTYPE"},
		{"unanswered", func(z *fixture.Env) { z.Proxy.BlackHole(true) }, 0, "error", "unavailable"},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			c := newCollector(t)
			z := fixture.New(t)
			limiter := z.NewClient(z.Dial(z.Proxy.Addr()), c.withMeter(), holdfast.WithTracerProvider(c.provider)).
				RateLimiter("payments", 5, time.Minute)
			row.prepare(z)
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(10*time.Second, cancel).Stop()
			ctx, parent := c.provider.Tracer("test").Start(ctx, "request")
			_ = limiter.TryAcquire(ctx, 2, row.wait)
			z.Proxy.BlackHole(false)

			errorType, status := "", codes.Unset
			if row.errorType != "" {
				errorType, status = "error.type="+row.errorType+" ", codes.Error
			}
			span, result := c.span(tracing.SpanRateLimit), "lock.name=payments lock.outcome="+row.outcome
			c.wantAttributes(span, errorType+"lock.kind=ratelimiter "+result+" lock.permits=2")
			if span.Status.Code != status || !span.Parent.Equal(parent.SpanContext()) {
				t.Errorf("got status %v and parent %v, want %v and the caller's span", span.Status.Code, span.Parent.SpanID(), status)
			}
			c.wantPoints(tracing.MetricRateLimitDuration, map[string]int64{errorType + result: 1})
			granted := map[string]int64{}
			if row.outcome == "acquired" {
				granted["lock.name=payments"] = 2
			}
			c.wantPoints(tracing.MetricRateLimitPermits, granted)
			c.wantPoints(tracing.MetricAcquireDuration, nil)
			c.wantPoints(tracing.MetricHeld, nil)
		})
	}
}

// Three callers wait: one is canceled, one is served, and one is ended by Close. The
// metrics use the name from WithMetricNames, and the spans keep the full name.
func TestARateLimitersWaitersAreCountedUntilTheyReturn(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c, z := newCollector(t), fixture.New(t)
		client := z.DirectClient(c.withMeter(), holdfast.WithTracerProvider(c.provider), holdfast.WithMetricNames(beforeColon))
		limiter := client.RateLimiter("customer:42", 1, time.Minute)
		z.WantError("Acquire", limiter.Acquire(t.Context(), 1), nil)
		canceled, cancel := context.WithCancel(t.Context())
		results := make(chan error, 3)
		for _, ctx := range []context.Context{canceled, t.Context(), t.Context()} {
			go func() { results <- limiter.Acquire(ctx, 1) }() // ends with the client at the latest
		}
		time.Sleep(time.Second)

		const waiting = "lock.kind=ratelimiter lock.name=customer"
		c.wantPoints(tracing.MetricWaiting, map[string]int64{waiting: 3})
		for i, step := range []struct {
			end  func()
			want error
		}{{cancel, context.Canceled}, {func() {}, nil}, {func() { _ = client.Close() }, holdfast.ErrClosed}} {
			step.end()
			z.WantError("a waiter", redistest.Await(t, time.Minute, "a waiter returns", results), step.want)
			c.wantPoints(tracing.MetricWaiting, map[string]int64{waiting: int64(2 - i)})
		}
		c.wantPoints(tracing.MetricRateLimitPermits, map[string]int64{"lock.name=customer": 2})
		c.wantPoints(tracing.MetricRateLimitDuration, map[string]int64{
			"lock.name=customer lock.outcome=acquired": 2, "lock.name=customer lock.outcome=cancelled": 2,
		})
		if got := c.instruments()[tracing.MetricRateLimitDuration].sum; got < 120 || got > 122 {
			t.Errorf("got a total duration of %v s, want 1 + 60 + 60", got)
		}
		const span = "ratelimiter.acquire ratelimiter customer:42"
		c.wantSpans(span, span, span, span)
	})
}

// One instrument, or the end of the span, panics in a call that waits. As with a lock, the
// panic reaches that caller. Later callers are served, the limit holds, and Close returns.
func TestPanicInTelemetryDoesNotDisturbOtherCallersOfARateLimiter(t *testing.T) {
	t.Parallel()
	for _, name := range []string{tracing.SpanRateLimit, tracing.MetricRateLimitDuration, tracing.MetricRateLimitPermits, tracing.MetricWaiting} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, f := fixture.New(t), &faultyTelemetry{name: name}
			client := z.DirectClient(f.options(make(chan string, 100))...)
			limiter := client.RateLimiter("payments", 1, time.Second)
			z.WantError("Acquire", limiter.Acquire(z.Ctx(), 1), nil)
			f.armed.Store(true)
			func() {
				defer func() {
					if recover() == nil {
						t.Error("got no panic, want it to reach the caller")
					}
				}()
				_ = limiter.Acquire(z.Ctx(), 1)
			}()
			f.armed.Store(false)
			time.Sleep(1500 * time.Millisecond) // a caller that was left in the queue would take the permit
			z.WantError("TryAcquire after the panic", limiter.TryAcquire(z.Ctx(), 1, 0), nil)
			z.WantError("TryAcquire beyond the rate", limiter.TryAcquire(z.Ctx(), 1, 0), holdfast.ErrNotAcquired)
			z.WantError("Close", client.Close(), nil)
		})
	}
}
