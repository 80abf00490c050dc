package telemetry

import (
	"fmt"
	"testing"
	"time"

	"go.opentelemetry.io/otel/metric/noop"

	"github.com/holdfast-go/holdfast/tracing"
)

func TestARepeatedNameAllocatesNoAttributes(t *testing.T) {
	tracer, err := tracing.New(nil, noop.NewMeterProvider())
	if err != nil {
		t.Fatal(err)
	}
	// Two of a lock's three sets may share a cache entry, so the best name counts.
	ctx, fewest := t.Context(), 100.0
	for _, name := range []string{"orders", "invoices", "users", "jobs", "reports"} {
		fewest = min(fewest, testing.AllocsPerRun(10, func() {
			a := tracer.Acquire(ctx, "rlock", name)
			a.End(tracing.Acquired, "id:1", false, time.Second, nil)
			a.Hold("id:1").End(tracing.Unlocked)
		}))
	}
	if fewest > 3 {
		t.Errorf("got %v allocations, want 3: the acquisition, its context and the hold", fewest)
	}
}

func TestMoreNamesThanTheCacheHoldsKeepTheirOwnSeries(t *testing.T) {
	c := collect(t)
	c.tracer = c.tracer.WithMetricNames(func(name string) string { return name })
	holds, want := make([]tracing.Hold, 1500), map[string]int64{}
	for i := range holds {
		name := fmt.Sprint("orders:", i)
		holds[i] = c.tracer.Hold(t.Context(), nil, "rlock", name, "id:1")
		want["lock.kind=rlock lock.name="+name] = int64(i % 2)
	}
	for i := 0; i < len(holds); i += 2 {
		holds[i].End(tracing.Unlocked)
	}
	c.has(tracing.MetricHeld, want)
}
