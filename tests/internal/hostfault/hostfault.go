// Package hostfault makes the application's code block: everything that a program passes to a
// client, and its contexts.
package hostfault

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v4"
	"go.opentelemetry.io/otel/metric"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
)

// A Gate blocks the code that passes through it, from Block until Open. It starts open.
type Gate struct {
	opened  atomic.Pointer[chan struct{}] // nil while it is open
	Stopped atomic.Int64                  // how often it has blocked a goroutine
}

// Block makes Pass wait.
func (g *Gate) Block() {
	opened := make(chan struct{})
	g.opened.CompareAndSwap(nil, &opened)
}

// Open lets all goroutines through. It is idempotent.
func (g *Gate) Open() {
	if opened := g.opened.Swap(nil); opened != nil {
		close(*opened)
	}
}

// Pass waits until the gate is open.
func (g *Gate) Pass() {
	if opened := g.opened.Load(); opened != nil {
		g.Stopped.Add(1)
		<-*opened
	}
}

// Logger returns an option whose log handler passes g, and then calls next.
func (g *Gate) Logger(next slog.Handler) holdfast.Option {
	return holdfast.WithLogger(slog.New(handler{next, g}))
}

type handler struct {
	slog.Handler
	gate *Gate
}

func (h handler) Enabled(context.Context, slog.Level) bool {
	h.gate.Pass()
	return true
}

// Exporter returns an option whose tracer passes g when a span ends, as if it exported the span
// synchronously. It then calls the processors in next.
func (g *Gate) Exporter(next ...sdktrace.SpanProcessor) holdfast.Option {
	options := []sdktrace.TracerProviderOption{sdktrace.WithSpanProcessor(processor{new(Gate), g})}
	for _, p := range next {
		options = append(options, sdktrace.WithSpanProcessor(p))
	}
	return holdfast.WithTracerProvider(sdktrace.NewTracerProvider(options...))
}

// SpanStart returns an option whose tracer passes g when a span starts.
func (g *Gate) SpanStart() holdfast.Option {
	return holdfast.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(processor{g, new(Gate)})))
}

type processor struct{ start, end *Gate }

func (p processor) OnStart(context.Context, sdktrace.ReadWriteSpan) { p.start.Pass() }
func (p processor) OnEnd(sdktrace.ReadOnlySpan)                     { p.end.Pass() }
func (processor) Shutdown(context.Context) error                    { return nil }
func (processor) ForceFlush(context.Context) error                  { return nil }

// Meter returns an option whose instruments pass g, and then call those of next.
func (g *Gate) Meter(next metric.MeterProvider) holdfast.Option {
	return holdfast.WithMeterProvider(meterProvider{next, g})
}

type (
	meterProvider struct {
		metric.MeterProvider
		gate *Gate
	}
	meter struct {
		metric.Meter
		gate *Gate
	}
	counter struct {
		metric.Int64Counter
		gate *Gate
	}
	gauge struct {
		metric.Int64UpDownCounter
		gate *Gate
	}
	histogram struct {
		metric.Float64Histogram
		gate *Gate
	}
)

func (p meterProvider) Meter(name string, options ...metric.MeterOption) metric.Meter {
	return meter{p.MeterProvider.Meter(name, options...), p.gate}
}

func (m meter) Int64Counter(name string, options ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	next, err := m.Meter.Int64Counter(name, options...)
	return counter{next, m.gate}, err
}

func (m meter) Int64UpDownCounter(name string, options ...metric.Int64UpDownCounterOption) (metric.Int64UpDownCounter, error) {
	next, err := m.Meter.Int64UpDownCounter(name, options...)
	return gauge{next, m.gate}, err
}

func (m meter) Float64Histogram(name string, options ...metric.Float64HistogramOption) (metric.Float64Histogram, error) {
	next, err := m.Meter.Float64Histogram(name, options...)
	return histogram{next, m.gate}, err
}

func (c counter) Add(ctx context.Context, n int64, options ...metric.AddOption) {
	c.gate.Pass()
	c.Int64Counter.Add(ctx, n, options...)
}

func (g gauge) Add(ctx context.Context, n int64, options ...metric.AddOption) {
	g.gate.Pass()
	g.Int64UpDownCounter.Add(ctx, n, options...)
}

func (h histogram) Record(ctx context.Context, value float64, options ...metric.RecordOption) {
	h.gate.Pass()
	h.Float64Histogram.Record(ctx, value, options...)
}

// MetricNames returns the options for a function that names metrics and passes g.
func (g *Gate) MetricNames() []holdfast.Option {
	return []holdfast.Option{
		holdfast.WithMeterProvider(metricnoop.NewMeterProvider()),
		holdfast.WithMetricNames(func(string) string { g.Pass(); return "" }),
	}
}

// Retry returns an option whose retry policy passes g.
func (g *Gate) Retry() holdfast.Option {
	return holdfast.WithRetry(func() backoff.BackOff { return policy{g} })
}

type policy struct{ gate *Gate }

func (policy) Reset() {}

func (p policy) NextBackOff() time.Duration {
	p.gate.Pass()
	return 10 * time.Millisecond
}

// Context returns a copy of parent whose methods pass g.
func (g *Gate) Context(parent context.Context) context.Context { return gatedContext{parent, g} }

type gatedContext struct {
	parent context.Context
	gate   *Gate
}

func (c gatedContext) Deadline() (time.Time, bool) { c.gate.Pass(); return c.parent.Deadline() }
func (c gatedContext) Done() <-chan struct{}       { c.gate.Pass(); return c.parent.Done() }
func (c gatedContext) Err() error                  { c.gate.Pass(); return c.parent.Err() }
func (c gatedContext) Value(key any) any           { c.gate.Pass(); return c.parent.Value(key) }
