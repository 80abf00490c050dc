package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tracing"
)

// A service has the documented set-up, on a real server that has never seen holdfast. It
// replaces the global providers, so the tests do not run in parallel.
type service struct {
	*testing.T
	rdb     *redis.Client
	admin   *redis.Client // not traced
	client  *holdfast.Client
	spans   *tracetest.SpanRecorder
	metrics *metric.ManualReader
}

func newService(t *testing.T) *service {
	s := &service{T: t, spans: tracetest.NewSpanRecorder(), metrics: metric.NewManualReader()}
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(s.spans)))
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(s.metrics)))
	server := redistest.Start(t)
	s.rdb, s.admin = redis.NewClient(&redis.Options{Addr: server.Addr()}), server.Client(t)
	t.Cleanup(func() { _ = s.rdb.Close() })
	s.must(traceRedis(s.rdb))
	var err error
	s.client, err = newClient(s.rdb, slog.New(slog.DiscardHandler))
	s.must(err)
	t.Cleanup(func() { _ = s.client.Close() })
	return s
}

func (s *service) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// order serves a request for one order, and returns its status.
func (s *service) order(id int) int {
	response := httptest.NewRecorder()
	handler := newHandler(s.client, func(context.Context) error { return nil })
	handler.ServeHTTP(response, httptest.NewRequest("POST", fmt.Sprint("/orders/", id), nil))
	return response.Code
}

func (s *service) mustOrder(id int) {
	s.Helper()
	if status := s.order(id); status != http.StatusOK {
		s.Fatalf("order %d: got the status %d, want 200", id, status)
	}
}

// requestSpans returns the ended spans in the traces of HTTP requests.
func (s *service) requestSpans() []sdktrace.ReadOnlySpan {
	spans, requests := s.spans.Ended(), map[trace.TraceID]bool{}
	for _, span := range spans {
		if span.SpanKind() == trace.SpanKindServer {
			requests[span.SpanContext().TraceID()] = true
		}
	}
	return slices.DeleteFunc(spans, func(span sdktrace.ReadOnlySpan) bool { return !requests[span.SpanContext().TraceID()] })
}

var (
	// variable matches what differs between runs: durations and events.
	variable = regexp.MustCompile(`(?m) +[0-9.]+ ms.*$`)
	branches = strings.NewReplacer("├─", "  ", "└─", "  ", "│", " ")
	// scriptSpan matches the Redis spans of a lock. Their number and their commands depend on
	// timing: a client checks its server again after a while, or when the pool has dialed.
	scriptSpan = regexp.MustCompile(`(?m)(redis\.pipeline )?\beval(sha)?( eval| hget)?$`)
)

// shape returns the indented span names of a tree, with adjacent Redis spans as one.
func shape(tree string) string {
	tree = branches.Replace(variable.ReplaceAllString(tree, ""))
	lines := strings.Split(scriptSpan.ReplaceAllString(tree, "Redis"), "\n")
	return strings.Join(slices.Compact(lines), "\n")
}

func TestTheManualShowsTheTreeThatTheExamplePrints(t *testing.T) {
	s := newService(t)
	s.must(compete(s.rdb))
	var printed bytes.Buffer
	printTraces(&printed, s.spans.Ended())

	page, err := os.ReadFile("../../docs/observability.md")
	s.must(err)
	_, shown, _ := strings.Cut(string(page), "$ go -C examples/tracing run .\n")
	shown, _, _ = strings.Cut(shown, "```")
	if shape(printed.String()) != shape(shown) {
		t.Errorf("got\n%s\nwant the shape of\n%s", &printed, shown)
	}
}

// The requests meet a new connection, a server without the Lua program, and a busy lock after
// so many free ones that the client uses RESTORE.
func TestASuccessfulRequestHasNoErrorSpanOrHugeAttribute(t *testing.T) {
	s := newService(t)
	s.mustOrder(0)
	s.must(s.admin.ScriptFlush(t.Context()).Err())
	id := 0
	redistest.Eventually(t, redistest.HangTimeout, "an acquire uses RESTORE", func() bool {
		for range 20 {
			id++
			s.mustOrder(id)
		}
		return slices.ContainsFunc(s.requestSpans(), func(span sdktrace.ReadOnlySpan) bool { return strings.Contains(span.Name(), "restore") })
	})
	s.must(s.admin.HSet(t.Context(), "lock:orders:0", "other:1000000000000001", 1).Err())
	status := make(chan int)
	go func() { status <- s.order(0) }()
	redistest.Eventually(t, redistest.HangTimeout, "the request waits", func() bool {
		return len(s.admin.PubSubChannels(t.Context(), "*lock:orders:0*").Val()) > 0
	})
	_, err := s.client.RLock("lock:orders:0").ForceUnlock(t.Context())
	if got := <-status; err != nil || got != http.StatusOK {
		t.Fatalf("got the status %d and %v, want 200", got, err)
	}

	replies := map[string]int{}
	for _, span := range s.requestSpans() {
		if span.Status().Code == codes.Error || slices.ContainsFunc(span.Events(), func(e sdktrace.Event) bool { return e.Name == "exception" }) {
			t.Errorf("%s: got the error %q, want none", span.Name(), span.Status().Description)
		}
		for _, a := range span.Attributes() {
			if size := len(a.Value.Emit()); size > 256 {
				t.Errorf("%s: got %d bytes in %s, want at most 256", span.Name(), size, a.Key)
			}
			if a.Key == "db.response.status_code" {
				replies[a.Value.AsString()]++
			}
		}
	}
	if replies["NOSCRIPT"] == 0 || replies["BUSYKEY"] == 0 {
		t.Errorf("got the error replies %v, want NOSCRIPT and BUSYKEY among them", replies)
	}
}

func TestARealErrorStillFailsItsRedisSpan(t *testing.T) {
	s := newService(t)
	s.must(s.admin.Do(t.Context(), "ACL", "SETUSER", "default", "-evalsha").Err())
	if status := s.order(1); status == http.StatusOK {
		t.Fatal("got the status 200, want a failure")
	}
	failed := map[string]bool{}
	for _, span := range s.requestSpans() {
		failed[span.Name()] = strings.HasPrefix(span.Status().Description, "NOPERM")
	}
	if !failed["evalsha"] || !failed[tracing.SpanAcquire] {
		t.Errorf("got NOPERM on %v, want it on evalsha and lock.acquire", failed)
	}
}

// A Prometheus histogram has a series for each bucket, and two for the sum and the count.
func TestTheReadmesClientHasFewSeriesAfter1100Orders(t *testing.T) {
	s := newService(t)
	for id := range 1100 {
		s.mustOrder(id)
	}
	var collected metricdata.ResourceMetrics
	s.must(s.metrics.Collect(t.Context(), &collected))
	series := 0
	for _, scope := range collected.ScopeMetrics {
		for _, m := range scope.Metrics {
			switch data := m.Data.(type) {
			case metricdata.Sum[int64]:
				series += len(data.DataPoints)
			case metricdata.Histogram[float64]:
				for _, point := range data.DataPoints {
					series += len(point.BucketCounts) + 2
				}
			}
		}
	}
	t.Logf("%d series, including those of otelhttp", series)
	if series < 40 || series >= 500 {
		t.Errorf("got %d series, want 40 to 499", series)
	}
}

func TestTheReadmesPatternGroupsNamesByTheirFirstWord(t *testing.T) {
	for name, want := range map[string]string{
		"lock:orders:42":   "lock:orders",
		"lock:{orders}:42": "lock:{orders}",
		"lock:{orders:42}": "lock:{orders",
		"lock:orders:{42}": "lock:orders",
		"{orders}:42":      "{orders}",
	} {
		s := newService(t)
		s.must(s.client.RLock(name).Do(t.Context(), func(context.Context) error { return nil }))
		var collected metricdata.ResourceMetrics
		s.must(s.metrics.Collect(t.Context(), &collected))
		var got string
		for _, scope := range collected.ScopeMetrics {
			for _, m := range scope.Metrics {
				if m.Name == tracing.MetricHoldDuration {
					value, _ := m.Data.(metricdata.Histogram[float64]).DataPoints[0].Attributes.Value(tracing.AttrName)
					got = value.AsString()
				}
			}
		}
		if got != want {
			t.Errorf("%s: got the group %q, want %q", name, got, want)
		}
	}
}
