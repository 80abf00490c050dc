// Tracing: send two competing requests to two instances of an HTTP service, and
// print their traces. It needs no collector. Set REDIS_URL to use a real server.
//
//	go -C examples/tracing run .
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/redis/go-redis/extra/redisotel/v9"
	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/anyredis"
	"github.com/holdfast-go/holdfast/tracing"
)

func main() {
	spans := tracetest.NewSpanRecorder() // a real service exports its spans instead
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)))
	rdb, done := anyredis.Open()
	defer done()
	if err := traceRedis(rdb); err != nil {
		log.Fatal(err)
	}
	if err := compete(rdb); err != nil {
		log.Fatal(err)
	}
	printTraces(os.Stdout, spans.Ended())
}

// traceRedis adds a span for each Redis command.
func traceRedis(rdb redis.UniversalClient) error {
	err := redisotel.InstrumentTracing(rdb,
		redisotel.WithTracerProvider(tracing.ForRedis(otel.GetTracerProvider())),
		redisotel.WithDBStatement(false),
	)
	return err
}

// newClient returns a client that reports to the global providers.
func newClient(rdb redis.UniversalClient, logger *slog.Logger) (*holdfast.Client, error) {
	group := regexp.MustCompile(`^(lock:)?\{?[A-Za-z]*\}?`) // "lock:orders" for "lock:orders:42"
	client, err := holdfast.New(rdb,
		holdfast.WithTracerProvider(otel.GetTracerProvider()), // spans
		holdfast.WithMeterProvider(otel.GetMeterProvider()),   // metrics
		holdfast.WithMetricNames(group.FindString),            // keeps IDs out of metrics
		holdfast.WithLogger(logger),                           // logs; defaults to slog.Default()
	)
	return client, err
}

// newHandler serves "POST /orders/{id}" by running work under the order's lock. A
// disconnect ends the wait, but not the work.
func newHandler(client *holdfast.Client, work func(context.Context) error) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		lock := client.RLock("lock:orders:" + r.PathValue("id"))
		if err := lock.Do(r.Context(), work, holdfast.WithWait(10*time.Second)); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return otelhttp.NewHandler(mux, "POST /orders/{id}")
}

// compete sends one request to each of two instances. The second arrives while the first
// holds the lock.
func compete(rdb redis.UniversalClient) error {
	holding := make(chan struct{}, 2)
	charge := func(ctx context.Context) error {
		_, span := otel.Tracer("shop").Start(ctx, "charge")
		defer span.End()
		holding <- struct{}{}
		time.Sleep(200 * time.Millisecond)
		return nil
	}
	var requests sync.WaitGroup
	for range 2 {
		client, err := newClient(rdb, slog.Default())
		if err != nil {
			return err
		}
		defer client.Close()
		server := httptest.NewServer(newHandler(client, charge))
		defer server.Close()
		requests.Go(func() {
			if err := post(server.URL + "/orders/42"); err != nil {
				log.Fatal(err)
			}
		})
		<-holding
	}
	requests.Wait()
	return nil
}

func post(url string) error {
	response, err := http.Post(url, "", nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("POST %s: %s", url, response.Status)
	}
	return nil
}
