package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast/tracing"
)

const (
	loggerBlocked = "logger blocked"
	exporterSlow  = "exporter slow"
)

// hostFaults disrupt the application's code that a worker's clients call. They have no
// grace period, because they explain no stall.
var hostFaults = []fault{
	{loggerBlocked, 0, func(f *injector) (scope, error) {
		return f.disruptHost("block logger", "unblock logger")
	}},
	{exporterSlow, 0, func(f *injector) (scope, error) {
		delay := f.between(50*time.Millisecond, 500*time.Millisecond)
		return f.disruptHost(fmt.Sprintf("delay exports %d", delay), "delay exports 0")
	}},
}

// disruptHost sends a command to a random worker, and the undo command more than a lease
// later. The worker reads its commands in order, so the fault ends before it stops.
func (f *injector) disruptHost(command, undo string) (scope, error) {
	living := f.pool.living()
	w := living[f.rng.IntN(len(living))]
	w.send(command)
	f.sleep(f.watchdog*6/5, f.watchdog*8/5)
	w.send(undo)
	return scope{worker: w.name}, nil
}

// A logOutput discards a worker's log. While it is locked, it blocks like a full pipe.
type logOutput struct{ sync.Mutex }

func (o *logOutput) Write(line []byte) (int, error) {
	o.Lock()
	defer o.Unlock()
	return len(line), nil
}

// An exporter discards a worker's spans after a delay. The SDK calls it from Span.End,
// for one span at a time.
type exporter struct {
	worker *worker
	delay  atomic.Int64
}

// ExportSpans records how long it kept an acquire from returning, which includes the wait
// for earlier spans. That is the only delay that the checks accept.
func (e *exporter) ExportSpans(_ context.Context, spans []sdktrace.ReadOnlySpan) error {
	time.Sleep(time.Duration(e.delay.Load()))
	for _, s := range spans {
		ended := monotonic(s.EndTime())
		if s.Name() != tracing.SpanAcquire || now()-ended < freezeThreshold {
			continue
		}
		for _, attr := range s.Attributes() {
			if attr.Key == tracing.AttrName {
				e.worker.recorder.add(event{Kind: kindExport, Call: ended, Worker: e.worker.config.Name,
					Lock: attr.Value.AsString()})
			}
		}
	}
	return nil
}

func (*exporter) Shutdown(context.Context) error { return nil }
