// OTLP: export the spans and metrics of one lock to an OpenTelemetry collector. Set
// REDIS_URL to use a real server.
//
//	export OTEL_SERVICE_NAME=orders OTEL_EXPORTER_OTLP_ENDPOINT=http://localhost:4318
//	go -C examples/tracing run ./otlp
package main

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
)

func main() {
	rdb, done := anyredis.Open()
	defer done()
	if err := run(context.Background(), rdb); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, rdb redis.UniversalClient) (err error) {
	flush, err := exportTelemetry(ctx)
	if err != nil {
		return err
	}
	defer func() { // runs after Close, which hands the last records to the SDK
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		err = errors.Join(err, flush(ctx))
	}()
	client, err := holdfast.New(rdb,
		holdfast.WithTracerProvider(otel.GetTracerProvider()),
		holdfast.WithMeterProvider(otel.GetMeterProvider()),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	ctx, span := otel.Tracer("orders").Start(ctx, "report")
	defer span.End()
	return client.RLock("lock:example:report").Do(ctx, func(context.Context) error {
		log.Print("working in trace ", span.SpanContext().TraceID())
		return nil
	}, holdfast.WithWait(5*time.Second))
}

// exportTelemetry installs global providers that export over OTLP/HTTP. The environment
// has the collector's address and the service's name. flush sends what is still buffered.
func exportTelemetry(ctx context.Context) (flush func(context.Context) error, err error) {
	spans, err := otlptracehttp.New(ctx)
	if err != nil {
		return nil, err
	}
	metrics, err := otlpmetrichttp.New(ctx)
	if err != nil {
		return nil, err
	}
	tracers := sdktrace.NewTracerProvider(sdktrace.WithBatcher(spans))
	meters := sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewPeriodicReader(metrics)))
	otel.SetTracerProvider(tracers)
	otel.SetMeterProvider(meters)
	otel.SetTextMapPropagator(propagation.TraceContext{})
	return func(ctx context.Context) error {
		return errors.Join(tracers.Shutdown(ctx), meters.Shutdown(ctx))
	}, nil
}
