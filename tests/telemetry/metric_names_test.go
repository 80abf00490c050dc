package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A listener is a provider of meters and tracers that notes which series of metrics and which spans
// of locks there are.
type listener struct {
	metricnoop.MeterProvider
	mu            sync.Mutex
	series, spans map[string]bool
}

func newListener() *listener { return &listener{series: map[string]bool{}, spans: map[string]bool{}} }

// add notes what has the kind of a lock.
func (l *listener) add(to map[string]bool, name string, attributes attribute.Set) {
	if !attributes.HasValue("lock.kind") {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range []attribute.Key{"lock.kind", "lock.name", "lock.outcome"} {
		if value, ok := attributes.Value(key); ok {
			name += " " + value.AsString()
		}
	}
	to[name] = true
}

func (l *listener) has(t *testing.T, what string, in map[string]bool, want ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	slices.Sort(want)
	if got := slices.Sorted(maps.Keys(in)); !slices.Equal(got, want) {
		t.Errorf("%s: got\n%s\nwant\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

type (
	heardMeter struct {
		metricnoop.Meter
		*listener
	}
	heardCounter struct {
		metricnoop.Int64Counter
		*listener
		name string
	}
	heardGauge struct {
		metricnoop.Int64UpDownCounter
		*listener
		name string
	}
	heardHistogram struct {
		metricnoop.Float64Histogram
		*listener
		name string
	}
	heardTracers struct {
		noop.TracerProvider
		*listener
	}
	heardTracer struct {
		noop.Tracer
		*listener
	}
)

func (l *listener) Meter(string, ...metric.MeterOption) metric.Meter { return heardMeter{listener: l} }

func (m heardMeter) Int64Counter(name string, _ ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	return heardCounter{listener: m.listener, name: name}, nil
}

func (m heardMeter) Int64UpDownCounter(name string, _ ...metric.Int64UpDownCounterOption) (metric.Int64UpDownCounter, error) {
	return heardGauge{listener: m.listener, name: name}, nil
}

func (m heardMeter) Float64Histogram(name string, _ ...metric.Float64HistogramOption) (metric.Float64Histogram, error) {
	return heardHistogram{listener: m.listener, name: name}, nil
}

func (c heardCounter) Add(_ context.Context, _ int64, opts ...metric.AddOption) {
	c.add(c.series, c.name, metric.NewAddConfig(opts).Attributes())
}

func (c heardGauge) Add(_ context.Context, _ int64, opts ...metric.AddOption) {
	c.add(c.series, c.name, metric.NewAddConfig(opts).Attributes())
}

func (h heardHistogram) Record(_ context.Context, _ float64, opts ...metric.RecordOption) {
	h.add(h.series, h.name, metric.NewRecordConfig(opts).Attributes())
}

func (t heardTracers) Tracer(string, ...trace.TracerOption) trace.Tracer {
	return heardTracer{listener: t.listener}
}

func (t heardTracer) Start(ctx context.Context, name string, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	config := trace.NewSpanStartConfig(opts...)
	t.add(t.spans, name, attribute.NewSet(config.Attributes()...))
	return t.Tracer.Start(ctx, name, opts...)
}

// lives are the series and the spans of a lock that was held.
func lives(kind, name string) (series, spans []string) {
	lock := strings.TrimSuffix(" "+kind+" "+name, " ")
	return []string{
		"holdfast.acquire.duration" + lock + " acquired", "holdfast.held" + lock, "holdfast.lost" + lock,
		"holdfast.hold.duration" + lock + " unlocked",
	}, []string{"lock.acquire" + lock, "lock.hold" + lock, "lock.release" + lock}
}

// beforeColon names a lock by what is before the first colon.
func beforeColon(name string) string {
	group, _, _ := strings.Cut(name, ":")
	return group
}

func onMiniredis(t *testing.T, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	quiet := holdfast.WithLogger(slog.New(slog.DiscardHandler))
	client, err := holdfast.New(redistest.StartMiniredis(t).Client(t), append([]holdfast.Option{quiet}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func TestWhatMetricsCallALock(t *testing.T) {
	client := onMiniredis(t)
	servers := []*holdfast.Client{client}
	for range 2 {
		other := onMiniredis(t)
		servers = append(servers, other)
	}
	red := func(c *holdfast.Client, name string) holdfast.Lock {
		return c.RedLock(servers[0].RLock(name), servers[1].RLock(name), servers[2].RLock(name))
	}
	for _, test := range []struct {
		name        string
		lock        func(c *holdfast.Client) holdfast.Lock
		kind, whole string // what is known of it without the option
		grouped     string
	}{
		{"plain", func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders:42") }, "rlock", "orders:42", "orders"},
		{"fair", func(c *holdfast.Client) holdfast.Lock { return c.FairLock("orders:42") }, "fair", "orders:42", "orders"},
		{"without a name", func(c *holdfast.Client) holdfast.Lock { return c.RLock(":42") }, "rlock", ":42", ""},
		{"multi", func(c *holdfast.Client) holdfast.Lock {
			return c.MultiLock(c.RLock("users:7"), c.RLock("orders:42"), c.RLock("orders:3"), c.RLock(":1"))
		}, "multi", "multi(users:7, orders:42, orders:3, :1)", "multi(orders, users)"},
		{"multi without names", func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock(":1"), c.RLock(":2")) }, "multi", "multi(:1, :2)", ""},
		{"quorum", func(c *holdfast.Client) holdfast.Lock { return red(c, "orders:42") }, "red", "red(orders:42, orders:42, orders:42)", "red(orders)"},
		{"multi of a quorum", func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(red(c, "orders:42"), c.RLock("users:7")) },
			"multi", "multi(red(orders:42, orders:42, orders:42), users:7)", "multi(orders, users)"},
	} {
		t.Run(test.name, func(t *testing.T) {
			for want, opts := range map[string][]holdfast.Option{
				test.whole:   {holdfast.WithMetricNames(nil)},
				test.grouped: {holdfast.WithMetricNames(beforeColon)},
			} {
				l := newListener()
				c := onMiniredis(t, append(opts, holdfast.WithMeterProvider(l), holdfast.WithTracerProvider(heardTracers{listener: l}))...)
				if err := test.lock(c).Do(t.Context(), func(context.Context) error { return nil }); err != nil {
					t.Fatal(err)
				}
				_ = c.Close()
				series, _ := lives(test.kind, want)
				l.has(t, "series", l.series, series...)
				_, spans := lives(test.kind, test.whole)
				l.has(t, "spans", l.spans, spans...)
			}
		})
	}
}

func TestAWaiterIsCountedUnderTheNameOfItsGroup(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		l := newListener()
		client := onMiniredis(t, holdfast.WithMeterProvider(l), holdfast.WithMetricNames(beforeColon))
		holder := client.RLock("orders:42")
		hold, err := holder.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, err = holder.TryLock(t.Context(), time.Second, 0) // in which miniredis answers
		fixture.WantError(t, "TryLock", err, holdfast.ErrNotAcquired)
		fixture.WantError(t, "Unlock", hold.Unlock(t.Context()), nil)
		series, _ := lives("rlock", "orders")
		l.has(t, "series", l.series, append(series, "holdfast.waiting rlock orders", "holdfast.acquire.duration rlock orders not_acquired")...)
	})
}

// A panic of the program's function costs the lock its name in metrics, and nothing else.
func TestAPanicOverAMetricsNameLosesNoLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		l, log := newListener(), &fixture.Log{}
		client := onMiniredis(t, holdfast.WithMeterProvider(l), holdfast.WithLogger(log.Logger()), holdfast.WithMetricNames(func(name string) string {
			panic("no number in " + name)
		}))
		for i := range 3 {
			err := client.RLock(fmt.Sprint("orders:", i)).Do(t.Context(), func(context.Context) error { return nil })
			fixture.WantError(t, "Do", err, nil)
		}
		series, _ := lives("rlock", "")
		l.has(t, "series", l.series, series...)
		lines := log.Lines(t, "holdfast: the function passed to WithMetricNames panicked")
		if len(lines) != 1 || lines[0]["lock"] != "orders:0" || lines[0]["error"] != "no number in orders:0" {
			t.Errorf("got lines %v, want one of orders:0", lines)
		}
	})
}

// Who has no metrics does not pay for their names.
func TestWithoutMetricsNobodyAsksForTheirNames(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		l := newListener()
		client := onMiniredis(t, holdfast.WithTracerProvider(heardTracers{listener: l}), holdfast.WithMetricNames(func(string) string {
			t.Error("the function was called")
			return ""
		}))
		for _, lock := range []holdfast.Lock{client.RLock("orders:42"), client.MultiLock(client.RLock("orders:1"), client.RLock("orders:2"))} {
			fixture.WantError(t, "Do", lock.Do(t.Context(), func(context.Context) error { return nil }), nil)
		}
	})
}

// A name of raw bytes is a key like any other in Redis. An exporter that was given it would refuse all
// that it has to send.
func TestSpansAndMetricsTakeNamesOfAnyBytes(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		l := newListener()
		client := onMiniredis(t, holdfast.WithMeterProvider(l), holdfast.WithTracerProvider(heardTracers{listener: l}))
		fixture.WantError(t, "Do", client.RLock("orders:\xff\xfe1").Do(t.Context(), func(context.Context) error { return nil }), nil)
		series, spans := lives("rlock", "orders:\uFFFD1")
		l.has(t, "series", l.series, series...)
		l.has(t, "spans", l.spans, spans...)
	})
}

func TestTooManyMetricNamesCauseOneWarning(t *testing.T) {
	t.Parallel()
	fixture.InBubble(t, func(v *fixture.Bubble) {
		l, log := newListener(), &fixture.Log{}
		client := v.NewLink(holdfast.WithMeterProvider(l), holdfast.WithLogger(log.Logger())).Client
		for i := range 1010 {
			fixture.WantError(v.T, "Wait", client.CountDownLatch(fmt.Sprint("run:", i)).Wait(v.Context()), nil)
		}
		multi := client.MultiLock(client.RLock("a"), client.RLock("b"))
		fixture.WantError(v.T, "Do", multi.Do(v.Context(), func(context.Context) error { return nil }), nil)
		series, _ := lives("multi", "_OTHER")
		l.has(v.T, "series", l.series, series...)
		lines := log.Lines(v, "holdfast: too many lock names for metrics; group them with WithMetricNames")
		if len(lines) != 1 || lines[0]["lock"] != "run:1000" {
			v.Errorf("got %v, want one line about run:1000", lines)
		}
	})
}
