package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	metricpb "go.opentelemetry.io/proto/otlp/metrics/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A collector receives OTLP over HTTP.
type collector struct {
	mu      sync.Mutex
	traces  tracepb.TracesData
	metrics metricpb.MetricsData
}

func (c *collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	into := map[string]proto.Message{"/v1/traces": &c.traces, "/v1/metrics": &c.metrics}[r.URL.Path]
	body, err := io.ReadAll(r.Body)
	if into == nil || err != nil || (proto.UnmarshalOptions{Merge: true}).Unmarshal(body, into) != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
}

// received returns the spans and metrics, each as "<service> <name>", and the number
// of traces.
func (c *collector) received() (names []string, traces int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	traceIDs := map[string]bool{}
	for _, batch := range c.traces.ResourceSpans {
		for _, scope := range batch.ScopeSpans {
			for _, span := range scope.Spans {
				names = append(names, serviceName(batch.Resource)+" "+span.Name)
				traceIDs[string(span.TraceId)] = true
			}
		}
	}
	for _, batch := range c.metrics.ResourceMetrics {
		for _, scope := range batch.ScopeMetrics {
			for _, metric := range scope.Metrics {
				names = append(names, serviceName(batch.Resource)+" "+metric.Name)
			}
		}
	}
	return names, len(traceIDs)
}

func serviceName(resource *resourcepb.Resource) string {
	for _, attribute := range resource.Attributes {
		if attribute.Key == "service.name" {
			return attribute.Value.GetStringValue()
		}
	}
	return ""
}

func TestTheCollectorHasTheSpansAndMetricsWhenTheProgramExits(t *testing.T) {
	var c collector
	server := httptest.NewServer(&c)
	defer server.Close()
	t.Setenv("OTEL_SERVICE_NAME", "orders")
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", server.URL)

	if err := run(t.Context(), redistest.Start(t).Client(t)); err != nil {
		t.Fatal(err)
	}
	got, traces := c.received()
	for _, want := range []string{"report", "lock.acquire", "lock.hold", "lock.release", "holdfast.hold.duration"} {
		if !slices.Contains(got, "orders "+want) {
			t.Errorf("got %q, want %s of the service orders among them", got, want)
		}
	}
	if traces != 1 {
		t.Errorf("got %d traces, want 1", traces)
	}
}
