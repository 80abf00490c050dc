package telemetry

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/metric"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// A fault panics in user code while it is armed.
type fault struct {
	armed  atomic.Bool
	panics atomic.Int64
}

func (f *fault) trigger() {
	if f.armed.Load() {
		f.panics.Add(1)
		panic("a bug in user code")
	}
}

func (f *fault) await(t *testing.T) {
	t.Helper()
	redistest.Eventually(t, time.Minute, "user code has panicked", func() bool { return f.panics.Load() > 0 })
}

// faultyTelemetry panics in the instrument, the span event or the end of the span that
// has the given name.
type faultyTelemetry struct {
	fault
	name string
}

func (f *faultyTelemetry) use(name string) {
	if name == f.name {
		f.trigger()
	}
}

func (f *faultyTelemetry) options(lines chan<- string) []holdfast.Option {
	return []holdfast.Option{
		holdfast.WithTracerProvider(faultyTracers{f: f}), holdfast.WithMeterProvider(faultyMeters{f: f}),
		holdfast.WithLogger(slog.New(fixture.LogLines(lines))),
	}
}

type (
	faultyTracers struct {
		noop.TracerProvider
		f *faultyTelemetry
	}
	faultyTracer struct {
		noop.Tracer
		f *faultyTelemetry
	}
	faultySpan struct {
		noop.Span
		f    *faultyTelemetry
		name string
	}
	faultyMeters struct {
		metricnoop.MeterProvider
		f *faultyTelemetry
	}
	faultyMeter struct {
		metricnoop.Meter
		f *faultyTelemetry
	}
	faultyInstrument struct {
		metricnoop.Int64Counter
		metricnoop.Int64UpDownCounter
		metricnoop.Float64Histogram
		f    *faultyTelemetry
		name string
	}
)

func (p faultyTracers) Tracer(string, ...trace.TracerOption) trace.Tracer {
	return faultyTracer{f: p.f}
}

func (t faultyTracer) Start(ctx context.Context, name string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	return ctx, faultySpan{f: t.f, name: name}
}

func (s faultySpan) End(...trace.SpanEndOption)                   { s.f.use(s.name) }
func (s faultySpan) AddEvent(name string, _ ...trace.EventOption) { s.f.use(name) }

func (p faultyMeters) Meter(string, ...metric.MeterOption) metric.Meter { return faultyMeter{f: p.f} }

func (m faultyMeter) Int64Counter(name string, _ ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	return faultyInstrument{f: m.f, name: name}, nil
}

func (m faultyMeter) Int64UpDownCounter(name string, _ ...metric.Int64UpDownCounterOption) (metric.Int64UpDownCounter, error) {
	return faultyInstrument{f: m.f, name: name}, nil
}

func (m faultyMeter) Float64Histogram(name string, _ ...metric.Float64HistogramOption) (metric.Float64Histogram, error) {
	return faultyInstrument{f: m.f, name: name}, nil
}

func (faultyInstrument) Enabled(context.Context) bool                              { return true }
func (i faultyInstrument) Add(context.Context, int64, ...metric.AddOption)         { i.f.use(i.name) }
func (i faultyInstrument) Record(context.Context, float64, ...metric.RecordOption) { i.f.use(i.name) }

// wantLogged checks that exactly one line in the log contains text.
func wantLogged(t *testing.T, lines <-chan string, text string) {
	t.Helper()
	fixture.FlushTelemetry(t)
	got := 0
	for len(lines) > 0 {
		if strings.Contains(<-lines, text) {
			got++
		}
	}
	if got != 1 {
		t.Errorf("got %d log lines with %q, want 1", got, text)
	}
}

const telemetryPanicked = "holdfast: a tracer or meter panicked error=a bug in user code"

// renewLoseAndWait holds a multi lock through several renewals and loses a member, which
// must release the other. It then waits for a lock. f is armed after the acquisition.
func renewLoseAndWait(z *fixture.Env, c *holdfast.Client, f *fault) {
	h := z.MustLock(c.MultiLock(c.RLock("a"), c.RLock("b")))
	f.armed.Store(true)
	time.Sleep(time.Minute)
	z.WantError("the hold after a minute", h.Err(), nil)
	z.Exec("DEL", "a")
	z.Await(time.Minute, "the hold is lost", h.Done())
	z.MustUnlock(z.MustLock(z.DirectClient().RLock("b"), holdfast.WithWait(time.Second)))

	blocker := z.MustLock(z.Other)
	w := z.StartSubscribedWaiter(c.RLock("orders"))
	z.MustUnlock(blocker)
	z.AwaitAndUnlock(time.Second, w)
	f.await(z.T)
}

// One instrument, or the end of a hold's span, panics. Holds are still renewed, a loss is
// detected and releases a multi lock's other member, and a waiter is woken. The panic is
// logged once.
func TestPanicInTelemetryDoesNotDisturbLocks(t *testing.T) {
	t.Parallel()
	for _, name := range []string{tracing.MetricRenewals, tracing.MetricSubscriptions, tracing.MetricHoldDuration, tracing.SpanHold} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, f, lines := fixture.New(t), &faultyTelemetry{name: name}, make(chan string, 100)
			renewLoseAndWait(z, z.DirectClient(f.options(lines)...), &f.fault)
			wantLogged(t, lines, telemetryPanicked)
		})
	}
}

// A multi lock tries the members of each client on a separate goroutine, where an
// unrecovered panic would end the program. The tracer panics there when a read lock
// yields to a waiting writer. TryLock returns ErrNotAcquired, the panic is logged once,
// and both the writer and the multi lock acquire later.
func TestPanicInTheTracerDoesNotDisturbAMultiLockAttempt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, f, lines := fixture.New(t), &faultyTelemetry{name: tracing.EventGiveWay}, make(chan string, 100)
		f.armed.Store(true)
		rw := z.DirectClient().ReadWriteLock("orders")
		reader := z.MustLock(rw.ReadLock())
		writer := fixture.StartWaiter(z.Ctx(), z.DirectClient().ReadWriteLock("orders").WriteLock())
		time.Sleep(time.Second) // until the writer has priority

		c := z.DirectClient(f.options(lines)...)
		multi := c.MultiLock(c.ReadWriteLock("orders").ReadLock(), z.DirectClient().RLock("stock"))
		_, err := multi.TryLock(z.Ctx(), time.Second, 0)
		z.WantError("TryLock behind a writer", err, holdfast.ErrNotAcquired)
		wantLogged(t, lines, telemetryPanicked)
		z.MustUnlock(reader)
		z.AwaitAndUnlock(time.Second, writer)
		z.MustUnlock(z.MustLock(multi, holdfast.WithWait(time.Second)))
	})
}

type faultyHandler struct {
	slog.Handler
	f *fault
}

func (faultyHandler) Enabled(context.Context, slog.Level) bool    { return true }
func (h faultyHandler) Handle(context.Context, slog.Record) error { h.f.trigger(); return nil }

// The log handler panics on every record. Holds are still renewed, a loss is detected and
// releases a multi lock's other member, and a waiter is woken.
func TestPanicInTheLoggerDoesNotDisturbLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, f := fixture.New(t), new(fault)
		renewLoseAndWait(z, z.DirectClient(holdfast.WithLogger(slog.New(faultyHandler{slog.DiscardHandler, f}))), f)
	})
}

type faultyBackOff struct{ f *fault }

func (faultyBackOff) Reset()                       {}
func (b faultyBackOff) NextBackOff() time.Duration { b.f.trigger(); return time.Second }

// A multi lock extends each member on a separate goroutine. The policy panics there
// during a short outage, and Extend still succeeds. The panic is logged once.
func TestPanicInTheRetryPolicyFallsBackToTheDefault(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, f, lines := fixture.New(t), new(fault), make(chan string, 100)
		var failing atomic.Bool
		rdb := z.Dial(z.Server.Addr())
		rdb.AddHook(fixture.CommandHook(func(context.Context, redis.Cmder) error {
			if failing.Load() {
				return redis.ErrPoolTimeout
			}
			return nil
		}))
		c := z.NewClient(rdb, holdfast.WithLogger(slog.New(fixture.LogLines(lines))),
			holdfast.WithRetry(func() backoff.BackOff { return faultyBackOff{f} }))
		h := z.MustLock(c.MultiLock(c.RLock("a"), c.RLock("b")))
		f.armed.Store(true)
		failing.Store(true)
		time.AfterFunc(500*time.Millisecond, func() { failing.Store(false) })
		z.WantError("Extend", h.Extend(z.Ctx(), time.Minute), nil)
		z.MustUnlock(h)
		wantLogged(t, lines, "holdfast: the policy passed to WithRetry panicked error=a bug in user code")
	})
}

// The dialer or OnConnect panics each time that the pub/sub connection is reopened. The
// client keeps trying, resubscribes once the panics stop, and the release wakes the
// waiter.
func TestPanicWhileSubscribingDoesNotStopAWaiter(t *testing.T) {
	t.Parallel()
	for name, inject := range map[string]func(*redis.Options, *fault){
		"OnConnect": func(o *redis.Options, f *fault) {
			o.OnConnect = func(context.Context, *redis.Conn) error { f.trigger(); return nil }
		},
		"dialer": func(o *redis.Options, f *fault) {
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				f.trigger()
				return simnet.Dial(ctx, network, addr)
			}
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, f := fixture.New(t), new(fault)
			c := z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { inject(o, f) }))
			blocker := z.MustLock(z.Other)
			w := z.StartSubscribedWaiter(c.RLock("orders"))
			f.armed.Store(true)
			z.Exec("CLIENT", "KILL", "TYPE", "pubsub")
			redistest.Eventually(t, time.Minute, "several reconnects have panicked", func() bool { return f.panics.Load() > 3 })
			f.armed.Store(false)
			redistest.Eventually(t, time.Minute, "the waiter has resubscribed", func() bool { return z.Subscribers() > 0 })
			z.MustUnlock(blocker)
			z.AwaitAndUnlock(time.Second, w)
		})
	}
}

// ClusterSlots or the name mapper panics while the client looks for a lock's node.
// TryLock returns the panic as an error, and so do IsLocked and ForceUnlock for
// ClusterSlots. The lock works once the panics stop.
func TestPanicWhileLocatingAClusterNodeIsAnError(t *testing.T) {
	t.Parallel()
	delay := []holdfast.Option{holdfast.WithRecoveryDelay(fixture.ShortLease), holdfast.WithWatchdogTimeout(fixture.ShortLease)}
	for _, row := range []struct {
		name     string
		inMapper bool // otherwise in ClusterOptions.ClusterSlots
		wrapped  bool // in a client type of the application
		options  []holdfast.Option
	}{
		{name: "slots"},
		{name: "slots of a wrapped client", wrapped: true},
		{name: "slots with a recovery delay", options: delay},
		{name: "name mapper", inMapper: true, options: delay},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z, f, node := &fixture.Env{T: t}, new(fault), redistest.StartClusterNode(t)
			options := &redis.ClusterOptions{
				Addrs: []string{node.Addr()},
				// go-redis removes a loopback host from the result of ClusterSlots.
				Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
					return simnet.Dial(ctx, network, node.Addr())
				},
			}
			if !row.inMapper {
				options.ClusterSlots = func(context.Context) ([]redis.ClusterSlot, error) {
					f.trigger()
					return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: node.Addr()}}}}, nil
				}
			}
			var rdb redis.UniversalClient = redistest.NewClusterClient(options)
			if row.wrapped {
				rdb = fixture.WrappedClient{UniversalClient: rdb}
			}
			t.Cleanup(func() { _ = rdb.Close() })
			mapper := holdfast.WithNameMapper(func(name string) string {
				if row.inMapper {
					f.trigger()
				}
				return name
			})
			lock := z.NewClient(rdb, append(row.options, mapper)...).RLock("orders")
			f.armed.Store(true)
			_, err := lock.TryLock(z.Ctx(), 2*time.Second, 0)
			z.WantRefusal("TryLock", err, "panicked: a bug in user code")
			_, err = lock.IsLocked(z.Ctx())
			if !row.inMapper {
				z.WantRefusal("IsLocked", err, "panicked: a bug in user code")
				_, err = lock.ForceUnlock(z.Ctx())
				z.WantRefusal("ForceUnlock", err, "panicked: a bug in user code")
			}
			f.armed.Store(false)
			z.MustUnlock(z.MustLock(lock))
		})
	}
}

// faultyPoolStats is an application's client type whose PoolStats panics.
type faultyPoolStats struct {
	redis.UniversalClient
	f *fault
}

func (c faultyPoolStats) PoolStats() *redis.PoolStats {
	c.f.trigger()
	return c.UniversalClient.PoolStats()
}

// The client reads the pool's statistics to notice a failover. Locks work without them.
func TestPanicInPoolStatsDoesNotFailALock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, f := fixture.New(t), new(fault)
		c := z.NewClient(faultyPoolStats{z.Dial(z.Server.Addr()), f})
		f.armed.Store(true)
		h := z.MustLock(c.RLock("orders"))
		f.await(t)
		z.MustUnlock(h)
	})
}
