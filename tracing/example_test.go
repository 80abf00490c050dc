package tracing_test

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/metric"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/holdfast-go/holdfast/tracing"
)

// A printer is a tracer provider that prints the name of each span when it ends.
type printer struct{ noop.TracerProvider }

type printingTracer struct{ noop.Tracer }

type printingSpan struct {
	noop.Span
	name string
}

func (printer) Tracer(string, ...trace.TracerOption) trace.Tracer { return printingTracer{} }

func (printingTracer) Start(ctx context.Context, name string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	return ctx, printingSpan{name: name}
}

func (s printingSpan) End(...trace.SpanEndOption) { fmt.Println(s.name) }

// This example shows the calls that holdfast makes when a program acquires and releases a
// lock. Applications use holdfast.WithTracerProvider instead.
func Example() {
	tracer, err := tracing.New(printer{}, nil) // no metrics
	if err != nil {
		fmt.Println(err)
		return
	}

	ctx := context.Background()
	acquire := tracer.Acquire(ctx, "rlock", "lock:orders")
	acquire.Attempt()
	acquire.End(tracing.Acquired, "id:1", false, 30*time.Second, nil)
	hold := acquire.Hold("id:1")

	release := tracer.Release(ctx, "rlock", "lock:orders", "id:1")
	hold.End(tracing.Unlocked)
	release.End(nil)
	// Output:
	// lock.acquire
	// lock.hold
	// lock.release
}

func ExampleNew() {
	tracer, err := tracing.New(nil, nil)
	fmt.Println(tracer.Enabled(), err)
	// Without providers, all methods are no-ops.
	tracer.Acquire(context.Background(), "rlock", "lock:orders").Hold("id:1").End(tracing.Unlocked)
	// Output: false <nil>
}

// A brokenProvider is a meter provider whose histograms panic.
type brokenProvider struct{ metricnoop.MeterProvider }

type brokenMeter struct{ metricnoop.Meter }

type brokenHistogram struct{ metricnoop.Float64Histogram }

func (brokenProvider) Meter(string, ...metric.MeterOption) metric.Meter { return brokenMeter{} }

func (brokenMeter) Float64Histogram(string, ...metric.Float64HistogramOption) (metric.Float64Histogram, error) {
	return brokenHistogram{}, nil
}

func (brokenHistogram) Record(context.Context, float64, ...metric.RecordOption) { panic("broken") }

func ExampleTracer_WithPanicHandler() {
	tracer, _ := tracing.New(nil, brokenProvider{})
	tracer = tracer.WithPanicHandler(func(reason string) { fmt.Println("recovered:", reason) })
	tracer.ReplicaWait(time.Millisecond, true)
	// Output: recovered: broken
}

func ExampleTracer_WithOverflowHandler() {
	tracer, _ := tracing.New(nil, metricnoop.NewMeterProvider())
	tracer = tracer.WithOverflowHandler(func(name string) {
		fmt.Println(name, "is recorded as", tracing.OverflowName)
	})
	for i := range 2000 {
		tracer.LatchWait(context.Background(), "latch", fmt.Sprint("latch:run:", i)).End(nil)
	}
	// Output: latch:run:1000 is recorded as _OTHER
}

func ExampleHold_CountLost() {
	tracer, _ := tracing.New(printer{}, metricnoop.NewMeterProvider())
	hold := tracer.Hold(context.Background(), nil, "rlock", "lock:orders", "id:1")
	hold.End(tracing.Expired) // the fixed lease has expired
	hold.CountLost()          // a late Unlock shows that the work outlasted it
	// Output: lock.hold
}

func ExampleHold_EndLost() {
	tracer, _ := tracing.New(printer{}, nil)
	hold := tracer.Hold(context.Background(), nil, "rlock", "lock:orders", "id:1")
	hold.EndLost(tracing.LossForceUnlocked, "it was force-unlocked")
	// Output: lock.hold
}

func ExampleForElection() {
	tracer, _ := tracing.New(printer{}, nil)
	standby := tracer.Acquire(tracing.ForElection(context.Background()), "rlock", "lock:leader")
	standby.End(tracing.Cancelled, "", false, 30*time.Second, nil)
	// Output: lock.acquire
}

// A program passes the result to redisotel.WithTracerProvider, whose hook then starts a
// span for each command.
func ExampleForRedis() {
	provider := tracing.ForRedis(printer{})
	_, span := provider.Tracer("redisotel").Start(context.Background(), "evalsha")
	span.End()
	// Output: evalsha
}
