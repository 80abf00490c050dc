package replication

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// durations returns an attribute in milliseconds from every span that has it.
func durations(r fixture.Recorder, key attribute.Key) (all []time.Duration) {
	for _, span := range r.Spans.Ended() {
		for _, kv := range span.Attributes() {
			if kv.Key == key {
				all = append(all, time.Duration(kv.Value.AsFloat64()*float64(time.Millisecond)))
			}
		}
	}
	return all
}

// histogram returns the count and sum of a histogram's measurements with an outcome.
func histogram(r fixture.Recorder, t *testing.T, name, outcome string) (count uint64, sum time.Duration) {
	data := fixture.Collect(t, r.Reader)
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

// The spans and the metric report how long each caller was blocked by the delay. A call
// after the delay reports nothing.
func TestTelemetryShowsTheRecoveryDelay(t *testing.T) {
	fixture.ForEachAcquirer(t, func(z *fixture.Env, open fixture.Acquirer) {
		r := fixture.NewRecorder()
		acquire := open(z.DirectClient(r.Options(fixture.WithDelay)...))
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
		z.WantError("the first caller", <-done, nil)
		z.WantError("the second caller", <-done, nil)
		z.MustUnlock(z.MustAcquire(acquire)) // after the delay

		waits := durations(r, tracing.AttrRecoveryWait)
		if len(waits) != 2 || (waits[0]+waits[1]).Round(time.Second) != 50*time.Second {
			z.Errorf("spans: got %v, want 30s and 20s", waits)
		}
		if n, sum := histogram(r, z.T, tracing.MetricRecoveryWait, "acquired"); n != 2 || sum.Round(time.Second) != 50*time.Second {
			z.Errorf("metric: got %v in %d measurements, want 50s in 2", sum, n)
		}
	})
}

// The spans and the metric report the time spent in WAIT, both when the replica
// acknowledges and when WAIT times out.
func TestTelemetryShowsTheWaitForReplicas(t *testing.T) {
	t.Parallel()
	z, r := fixture.NewReplicated(t), fixture.NewRecorder()
	lock := z.ConnectTo(z.Server, r.Options(fixture.WithAck)...).RLock("orders")
	z.MustUnlock(z.MustLock(lock))
	if n, _ := histogram(r, t, tracing.MetricReplicaWait, tracing.Acknowledged); n == 0 || len(durations(r, tracing.AttrReplicaWait)) != 1 {
		t.Errorf("got %d acknowledged waits and the attributes %v, want both", n, durations(r, tracing.AttrReplicaWait))
	}
	z.StallReplica(z.Replica)
	redistest.Eventually(t, fixture.Timeout, "a span has WAIT's timeout", func() bool {
		_, _ = lock.Lock(z.Ctx(), fixture.SingleAttempt)
		waits := durations(r, tracing.AttrReplicaWait)
		return waits[len(waits)-1] > 900*time.Millisecond
	})
	if _, sum := histogram(r, t, tracing.MetricReplicaWait, tracing.Unacknowledged); sum < 900*time.Millisecond {
		t.Errorf("got %v of unacknowledged waits, want at least WAIT's timeout", sum)
	}
}
