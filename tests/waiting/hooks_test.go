package waiting

import (
	"context"
	"sync/atomic"

	otelmetric "go.opentelemetry.io/otel/metric"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/holdfast-go/holdfast/tracing"
)

// A hook runs a function of the test once, from inside a tracer or a meter.
type hook struct{ pending atomic.Pointer[func()] }

// set makes the next call of run execute f.
func (h *hook) set(f func()) { h.pending.Store(&f) }

func (h *hook) isPending() bool { return h.pending.Load() != nil }

func (h *hook) run() {
	if f := h.pending.Swap(nil); f != nil {
		(*f)()
	}
}

// A hookTracerProvider lets a test run code at the points where the library calls its
// tracer.
type hookTracerProvider struct {
	noop.TracerProvider
	onHoldEnd hook // when the span of a hold ends
	onHandoff hook // at the event of a handoff
	onWakeUp  hook // at the event of a wake-up
	onRelease hook // when the span of an Unlock starts
}

func (p *hookTracerProvider) Tracer(string, ...trace.TracerOption) trace.Tracer {
	return hookTracer{hooks: p}
}

type hookTracer struct {
	noop.Tracer
	hooks *hookTracerProvider
}

func (t hookTracer) Start(ctx context.Context, name string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	if name == tracing.SpanRelease {
		t.hooks.onRelease.run()
	}
	return ctx, hookSpan{hooks: t.hooks, name: name}
}

type hookSpan struct {
	noop.Span
	hooks *hookTracerProvider
	name  string
}

func (s hookSpan) End(...trace.SpanEndOption) {
	if s.name == tracing.SpanHold {
		s.hooks.onHoldEnd.run()
	}
}

func (s hookSpan) AddEvent(name string, _ ...trace.EventOption) {
	switch name {
	case tracing.EventHandOver:
		s.hooks.onHandoff.run()
	case tracing.EventWakeUp:
		s.hooks.onWakeUp.run()
	}
}

// A hookMeterProvider lets a test run code when the library updates its count of waiters.
type hookMeterProvider struct {
	metricnoop.MeterProvider
	onWaiting hook
}

func (p *hookMeterProvider) Meter(string, ...otelmetric.MeterOption) otelmetric.Meter {
	return hookMeter{onWaiting: &p.onWaiting}
}

type hookMeter struct {
	metricnoop.Meter
	onWaiting *hook
}

func (m hookMeter) Int64UpDownCounter(name string, _ ...otelmetric.Int64UpDownCounterOption) (otelmetric.Int64UpDownCounter, error) {
	if name != tracing.MetricWaiting {
		return metricnoop.Int64UpDownCounter{}, nil
	}
	return hookCounter{onAdd: m.onWaiting}, nil
}

type hookCounter struct {
	metricnoop.Int64UpDownCounter
	onAdd *hook
}

func (c hookCounter) Add(context.Context, int64, ...otelmetric.AddOption) { c.onAdd.run() }
