package tracing_test

import (
	"context"
	"fmt"
	"time"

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
