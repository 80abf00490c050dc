package telemetry

import (
	"testing"

	metricapi "go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/trace"
	traceapi "go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast/tracing"
)

// BenchmarkLifecycle measures the telemetry of one acquisition, renewal and release with
// each combination of providers.
func BenchmarkLifecycle(b *testing.B) {
	spans := trace.NewTracerProvider() // records spans, but has no exporter
	unsampled := trace.NewTracerProvider(trace.WithSampler(trace.NeverSample()))
	metrics := metric.NewMeterProvider(metric.WithReader(metric.NewManualReader()))
	for _, bench := range []struct {
		name  string
		tp    traceapi.TracerProvider
		mp    metricapi.MeterProvider
		named bool
	}{
		{"no provider", nil, nil, true},
		{"spans", spans, nil, true},
		{"spans, unsampled", unsampled, nil, true},
		{"metrics", nil, metrics, true},
		{"metrics without names", nil, metrics, false},
		{"spans and metrics", spans, metrics, true},
	} {
		b.Run(bench.name, func(b *testing.B) {
			tracer, err := tracing.New(bench.tp, bench.mp, bench.named)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				runLifecycle(tracer)
			}
		})
	}
}
