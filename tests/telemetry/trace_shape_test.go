package telemetry

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// A tracedClient has a span for each Redis command. The tests of examples/tracing use the
// real redisotel instead.
type tracedClient struct {
	*holdfast.Client
	spans *tracetest.SpanRecorder
	ctx   context.Context // has the caller's span, which is sampled
}

func newTracedClient(z *fixture.Env, sampler sdktrace.Sampler) tracedClient {
	spans := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans), sdktrace.WithSampler(sampler))
	rdb := z.Dial(z.Server.Addr())
	rdb.AddHook(fixture.CommandHook(func(ctx context.Context, cmd redis.Cmder) error {
		_, span := provider.Tracer("redis").Start(ctx, cmd.Name())
		span.End()
		return nil
	}))
	caller := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1: 1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled})
	return tracedClient{z.NewClient(rdb, holdfast.WithTracerProvider(provider)), spans, trace.ContextWithSpanContext(context.Background(), caller)}
}

var parentBased = sdktrace.ParentBased(sdktrace.AlwaysSample())

// parentsOf returns the names of the parents of the spans with the given name, in order.
func (c tracedClient) parentsOf(name string) (parents []string) {
	names := map[trace.SpanID]string{}
	for _, span := range c.spans.Ended() {
		names[span.SpanContext().SpanID()] = span.Name()
	}
	for _, span := range c.spans.Ended() {
		if span.Name() == name {
			parents = append(parents, names[span.Parent().SpanID()])
		}
	}
	return slices.Compact(parents)
}

// traceSizes returns the number of spans in each trace.
func (c tracedClient) traceSizes() map[trace.TraceID]int {
	sizes := map[trace.TraceID]int{}
	for _, span := range c.spans.Started() {
		sizes[span.SpanContext().TraceID()]++
	}
	return sizes
}

func TestRedisSpansAreChildrenOfTheAcquireAndTheRelease(t *testing.T) {
	t.Parallel()
	kinds := maps.Clone(fixture.Acquirers)
	kinds["given away"] = kinds["plain"]
	for kind, open := range kinds {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			c := newTracedClient(fixture.New(t), parentBased)
			h, err := open(c.Client)(c.ctx)
			if err == nil && kind == "given away" {
				_, err = holdfast.GiveAway(c.ctx, h, 0)
			} else if err == nil {
				err = h.Unlock(c.ctx)
			}
			if err != nil {
				t.Fatal(err)
			}
			got := slices.DeleteFunc(c.parentsOf("evalsha"), func(name string) bool { return name == "" && kind == "semaphore" })
			if want := []string{tracing.SpanAcquire, tracing.SpanRelease}; !slices.Equal(got, want) {
				t.Errorf("parents of EVALSHA: got %q, want %q", got, want)
			}
		})
	}
}

// Each call waits for three minutes in the trace of its caller. No trace grows after the first
// two, even with a sampler that ignores its parent's decision.
func TestAStandbyDoesNotGrowATraceForever(t *testing.T) {
	redistest.QuickRows(t, "Lead|Observe")
	t.Parallel()
	lead := func(open func(c *holdfast.Client) holdfast.Lock) func(context.Context, *holdfast.Client) {
		return func(ctx context.Context, c *holdfast.Client) {
			_ = holdfast.Lead(ctx, open(c), func(context.Context, holdfast.Hold) error { return nil })
		}
	}
	for name, standBy := range map[string]func(ctx context.Context, c *holdfast.Client){
		"Lead":              lead(func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders") }),
		"Lead, fair":        lead(func(c *holdfast.Client) holdfast.Lock { return c.FairLock("orders") }),
		"Lead, multi":       lead(func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock("a"), c.RLock("orders")) }),
		"Lead, short terms": lead(func(c *holdfast.Client) holdfast.Lock { return c.RLock("free") }),
		"Lead, polling": lead(func(c *holdfast.Client) holdfast.Lock {
			return c.RLock("orders", holdfast.WithPolling(func() backoff.BackOff { return backoff.NewConstantBackOff(5 * time.Second) }))
		}),
		"Observe": func(ctx context.Context, c *holdfast.Client) {
			for range holdfast.Observe(ctx, c.RLock("orders")) {
			}
		},
		"latch": func(ctx context.Context, c *holdfast.Client) { _ = c.CountDownLatch("start").Wait(ctx) },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			z.MustLock(z.Other)
			if _, err := z.Client.CountDownLatch("start").TrySetCount(z.Ctx(), 1); err != nil {
				t.Fatal(err)
			}
			c := newTracedClient(z, sdktrace.AlwaysSample())
			ctx, cancel := context.WithCancel(c.ctx)
			var caller sync.WaitGroup
			caller.Go(func() { standBy(ctx, c.Client) })
			time.Sleep(2 * time.Minute)
			before, commands := c.traceSizes(), len(c.spans.Started())
			time.Sleep(time.Minute)
			if len(c.spans.Started()) == commands {
				t.Error("got no commands in the last minute, want a call that is still waiting")
			}
			for id, size := range c.traceSizes() {
				if size > max(before[id]+1, 5) || size > 30 {
					t.Errorf("trace %v: got %d spans, after %d a minute earlier, want a bounded size", id, size, before[id])
				}
			}
			cancel()
			caller.Wait()
		})
	}
}

// A ratio sampler that is not parent-based sees only the trace ID.
func TestARatioSamplerDropsBackgroundCommands(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := newTracedClient(z, sdktrace.TraceIDRatioBased(0.99))
		if _, err := c.RLock("orders").Lock(c.ctx); err != nil {
			z.Fatal(err)
		}
		time.Sleep(time.Second)
		before := len(c.spans.Started())
		time.Sleep(time.Minute)
		for _, span := range c.spans.Started()[before:] {
			if span.Name() == "evalsha" {
				z.Fatalf("got a span with the parent %v for a renewal, want none", span.Parent().SpanID())
			}
		}
	})
}

// Only the election's own lock is marked, and the function keeps the caller's span.
func TestAnElectionIsMarkedInMetricsAndLogsNothing(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		var log fixture.Log
		r := fixture.NewRecorder()
		client := v.NewLink(r.Options(holdfast.WithLogger(log.Logger()), holdfast.WithClientInfo("shop"))...).Client
		caller := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}})
		ctx, cancel := context.WithCancel(trace.ContextWithSpanContext(context.Background(), caller))
		var candidates sync.WaitGroup
		var terms atomic.Int32
		for range 2 {
			candidates.Go(func() {
				err := holdfast.Lead(ctx, client.RLock("leader"), func(ctx context.Context, _ holdfast.Hold) error {
					if got := trace.SpanContextFromContext(ctx); !got.Equal(caller) {
						v.Errorf("got the span %v, want the caller's", got)
					}
					if terms.Add(1) <= 2 {
						return nil
					}
					return client.RLock("report").Do(ctx, func(ctx context.Context) error { <-ctx.Done(); return nil })
				})
				if err != nil && !errors.Is(err, context.Canceled) {
					v.Error(err)
				}
			})
		}
		time.Sleep(70 * time.Minute)
		if got, want := sums(v.T, r, tracing.MetricHeld, tracing.AttrElection), (map[string]int64{"true": 1, "": 1}); !maps.Equal(got, want) {
			v.Errorf("holds by election: got %v, want %v", got, want)
		}
		if got, want := sums(v.T, r, tracing.MetricWaiting, tracing.AttrElection), (map[string]int64{"true": 1}); !maps.Equal(got, want) {
			v.Errorf("waiters by election: got %v, want %v", got, want)
		}
		cancel()
		candidates.Wait()
		if log.Text(v) != "" {
			v.Errorf("got the log %s, want none", log.Text(v))
		}
	})
}
