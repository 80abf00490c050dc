package tests

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tracing"
)

// A recorder collects the spans and metrics of a client.
type recorder struct {
	spans  *tracetest.SpanRecorder
	reader *metric.ManualReader
}

func newRecorder() recorder { return recorder{tracetest.NewSpanRecorder(), metric.NewManualReader()} }

func (r recorder) options(more ...holdfast.Option) []holdfast.Option {
	return append(more,
		holdfast.WithTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(r.spans))),
		holdfast.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(r.reader))))
}

// durations returns an attribute in milliseconds from every span that has it.
func (r recorder) durations(key attribute.Key) (all []time.Duration) {
	for _, span := range r.spans.Ended() {
		for _, kv := range span.Attributes() {
			if kv.Key == key {
				all = append(all, time.Duration(kv.Value.AsFloat64()*float64(time.Millisecond)))
			}
		}
	}
	return all
}

// histogram returns the count and sum of a histogram's measurements with an outcome.
func (r recorder) histogram(t *testing.T, name, outcome string) (count uint64, sum time.Duration) {
	var data metricdata.ResourceMetrics
	if err := r.reader.Collect(t.Context(), &data); err != nil {
		t.Fatal(err)
	}
	for _, m := range data.ScopeMetrics[0].Metrics {
		if m.Name != name {
			continue
		}
		for _, point := range m.Data.(metricdata.Histogram[float64]).DataPoints {
			if value, _ := point.Attributes.Value(tracing.AttrOutcome); value.AsString() == outcome {
				count, sum = count+point.Count, sum+time.Duration(point.Sum*float64(time.Second))
			}
		}
	}
	return count, sum
}

func TestTelemetryShowsTheRecoveryDelay(t *testing.T) {
	forAcquirers(t, func(z *hazard, open acquirer) {
		r := newRecorder()
		acquire := open(z.direct(r.options(withDelay)...))
		done := make(chan error)
		for range 2 { // the second caller arrives 10 s later, and may make no attempt
			go func() {
				h, err := acquire(context.Background())
				if err == nil {
					err = h.Unlock(context.Background())
				}
				done <- err
			}()
			time.Sleep(10 * time.Second)
		}
		z.want("the first caller", <-done, nil)
		z.want("the second caller", <-done, nil)
		z.mustUnlock(z.mustAcquire(acquire)) // after the delay

		waits := r.durations(tracing.AttrRecoveryWait)
		if len(waits) != 2 || (waits[0]+waits[1]).Round(time.Second) != 50*time.Second {
			z.Errorf("spans: got %v, want 30s and 20s", waits)
		}
		if n, sum := r.histogram(z.T, tracing.MetricRecoveryWait, "acquired"); n != 2 || sum.Round(time.Second) != 50*time.Second {
			z.Errorf("metric: got %v in %d measurements, want 50s in 2", sum, n)
		}
	})
}

func TestTelemetryShowsTheWaitForReplicas(t *testing.T) {
	t.Parallel()
	z, r := newReplicated(t), newRecorder()
	lock := z.connectTo(z.server, r.options(withAck)...).RLock("orders")
	z.mustUnlock(z.mustLock(lock))
	if n, _ := r.histogram(t, tracing.MetricReplicaWait, tracing.Acknowledged); n == 0 || len(r.durations(tracing.AttrReplicaWait)) != 1 {
		t.Errorf("got %d acknowledged waits and the attributes %v, want both", n, r.durations(tracing.AttrReplicaWait))
	}
	z.stall(z.replica)
	redistest.Eventually(t, patience, "a span has WAIT's timeout", func() bool {
		_, _ = lock.Lock(z.ctx(), singleAttempt)
		waits := r.durations(tracing.AttrReplicaWait)
		return waits[len(waits)-1] > 900*time.Millisecond
	})
	if _, sum := r.histogram(t, tracing.MetricReplicaWait, tracing.Unacknowledged); sum < 900*time.Millisecond {
		t.Errorf("got %v of unacknowledged waits, want at least WAIT's timeout", sum)
	}
}
