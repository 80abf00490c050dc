// Oldest prints what the Prometheus exporter of the oldest supported OpenTelemetry release
// serves to Prometheus 3, if it is created as docs/observability.md says.
package main

import (
	"fmt"
	"log"
	"net/http/httptest"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/otlptranslator"
	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/holdfast-go/holdfast"
)

func main() {
	exporter, err := prometheus.New(prometheus.WithTranslationStrategy(otlptranslator.UnderscoreEscapingWithSuffixes))
	if err != nil {
		log.Fatal(err)
	}
	// New creates the counters of failures without connecting to Redis.
	client, err := holdfast.New(redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"}),
		holdfast.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(exporter))))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	request, response := httptest.NewRequest("GET", "/metrics", nil), httptest.NewRecorder()
	request.Header.Set("Accept", "text/plain;version=1.0.0;escaping=allow-utf-8")
	promhttp.Handler().ServeHTTP(response, request)
	fmt.Print(response.Body)
}
