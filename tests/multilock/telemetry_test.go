package multilock_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

// An observer collects the spans and metrics of the clients that use its options.
type observer struct {
	*testing.T
	spans  *tracetest.InMemoryExporter
	reader *metric.ManualReader
	opts   []holdfast.Option
}

func newObserver(t *testing.T) *observer {
	o := &observer{T: t, spans: tracetest.NewInMemoryExporter(), reader: metric.NewManualReader()}
	o.opts = []holdfast.Option{
		holdfast.WithTracerProvider(trace.NewTracerProvider(trace.WithSyncer(o.spans))),
		holdfast.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(o.reader))),
	}
	return o
}

// value returns the sum of an instrument's data points. All of them must belong to the
// given lock, and none to a member.
func (o *observer) value(instrument, lock string) (value int64) {
	o.Helper()
	data := fixture.Collect(o, o.reader)
	for _, scope := range data.ScopeMetrics {
		for _, m := range scope.Metrics {
			sum, ok := m.Data.(metricdata.Sum[int64])
			if !ok || m.Name != instrument {
				continue
			}
			for _, p := range sum.DataPoints {
				name, _ := p.Attributes.Value("lock.name")
				if name.AsString() != lock {
					o.Errorf("%s: got a data point for %q, want only %q", instrument, name.AsString(), lock)
				}
				value += p.Value
			}
		}
	}
	return value
}

// takeSpans removes the ended spans, and returns the name and the deterministic
// attributes of each.
func (o *observer) takeSpans() (spans []string) {
	fixture.FlushTelemetry(o)
	for _, s := range o.spans.GetSpans() {
		words := []string{s.Name}
		for _, key := range []attribute.Key{"lock.kind", "lock.name", "lock.outcome", "lock.reentrant"} {
			for _, a := range s.Attributes {
				if a.Key == key {
					words = append(words, a.Value.Emit())
				}
			}
		}
		spans = append(spans, strings.Join(words, " "))
	}
	o.spans.Reset()
	return spans
}

// wantSpans waits for the given spans. It ignores their order, because an Unlock and the
// loss that it detects can end in either order.
func (o *observer) wantSpans(op string, want ...string) {
	o.Helper()
	slices.Sort(want)
	redistest.Eventually(o.T, 5*time.Second, op+": all spans have ended", func() bool { return len(o.spans.GetSpans()) >= len(want) })
	got := o.takeSpans()
	if slices.Sort(got); !slices.Equal(got, want) {
		o.Errorf("%s: got spans %q, want %q", op, got, want)
	}
}

func (o *observer) wantValue(instrument, lock string, want int64) {
	o.Helper()
	if got := o.value(instrument, lock); got != want {
		o.Errorf("%s: got %d, want %d", instrument, got, want)
	}
}

// The lock's name lists its members, which have no spans or metrics of their own. The
// spans report each outcome: acquired, reentered, unlocked, canceled, not acquired, lost
// and closed. The gauges count holds and waiters, and return to zero however those end. A
// loss is counted once.
func TestTelemetryReportsAGroupAsOneLock(t *testing.T) {
	t.Parallel()
	for name, group := range map[string]func(*holdfast.Client, ...holdfast.Lock) holdfast.Lock{
		"multi(m0, m1, m2)": (*holdfast.Client).MultiLock,
		"red(m0, m1, m2)":   (*holdfast.Client).RedLock,
		"multi(red(m0, m1, m2))": func(c *holdfast.Client, locks ...holdfast.Lock) holdfast.Lock {
			return c.MultiLock(c.RedLock(locks...))
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			kind, _, _ := strings.Cut(name, "(")
			needsAll := !strings.Contains(name, "red")
			o := newObserver(t)
			var servers []*redistest.Server
			var members, others []holdfast.Lock
			var first, other *holdfast.Client
			for i := range 3 {
				s := redistest.Start(t)
				c := groups.NewClient(t, s.Addr(), append(o.opts, holdfast.WithWatchdogTimeout(3*time.Second))...)
				other = groups.NewClient(t, s.Addr())
				if first == nil {
					first = c
				}
				servers, members, others = append(servers, s), append(members, c.RLock(fmt.Sprint("m", i))), append(others, other.RLock(fmt.Sprint("m", i)))
			}
			l := group(first, members...)
			span := func(of string, words ...string) string {
				return strings.Join(append([]string{of, kind, name}, words...), " ")
			}

			h := groups.MustLock(t, l)
			o.wantValue("holdfast.held", name, 1)
			inner := groups.MustLockWith(t, h.Context(groups.TestContext(t)), l)
			o.wantValue("holdfast.held", name, 2)
			o.wantSpans("acquired and reentered", span("lock.acquire", "acquired false"), span("lock.acquire", "acquired true"))
			groups.MustUnlock(t, inner)
			groups.MustUnlock(t, h)
			o.wantSpans("unlocked twice", span("lock.hold", "unlocked"), span("lock.release"), span("lock.hold", "unlocked"), span("lock.release"))
			o.wantValue("holdfast.held", name, 0)

			busy := groups.MustLock(t, group(other, others...))
			ctx, cancel := context.WithCancel(groups.TestContext(t))
			ended := make(chan error, 1)
			go func() {
				_, err := l.Lock(ctx)
				ended <- err
			}()
			redistest.Eventually(t, 5*time.Second, "the call is counted as waiting", func() bool { return o.value("holdfast.waiting", name) == 1 })
			cancel()
			groups.WantErr(t, "Lock", <-ended, context.Canceled)
			_, err := l.TryLock(groups.TestContext(t), 0, 0)
			groups.WantErr(t, "TryLock", err, holdfast.ErrNotAcquired)
			o.wantSpans("canceled, and a single attempt", span("lock.acquire", "cancelled false"), span("lock.acquire", "not_acquired false"))
			o.wantValue("holdfast.waiting", name, 0)
			groups.MustUnlock(t, busy)

			h = groups.MustLock(t, l)
			for i, s := range servers {
				s.Do(groups.TestContext(t), "DEL", fmt.Sprint("m", i))
			}
			redistest.Await(t, 5*time.Second, "the hold ends", h.Done())
			groups.WantErr(t, "Unlock", h.Unlock(groups.TestContext(t)), holdfast.ErrLost)
			o.wantSpans("lost", span("lock.acquire", "acquired false"), span("lock.hold", "lost"), span("lock.release"))
			o.wantValue("holdfast.held", name, 0)
			o.wantValue("holdfast.lost", name, 1)

			h = groups.MustLock(t, l)
			_ = first.Close()
			if needsAll {
				redistest.Await(t, time.Second, "the hold ends", h.Done())
			}
			groups.MustUnlock(t, h)
			if needsAll {
				o.wantSpans("closed", span("lock.acquire", "acquired false"), span("lock.hold", "closed"), span("lock.release"))
			}
			o.wantValue("holdfast.held", name, 0)
			groups.AwaitEmpty(t, servers...)
		})
	}
}

// The holdfast.waiting gauge counts only callers that wait for another owner. It stays 0
// while Lock retries with two of three servers dead. When the call is canceled, its error
// says how many servers replied.
func TestRetryingADeadMajorityDoesNotCountAsWaiting(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		o := newObserver(t)
		f := newLoadFixture(t, 3, redistest.RoundTrip)
		lock := groups.OpenQuorum(f.NewProcess(o.opts...))
		f.Servers[0].Kill()
		f.Servers[1].Kill()
		ctx, cancel := context.WithCancel(groups.TestContext(t))
		ended := make(chan error, 1)
		go func() {
			_, err := lock.Lock(ctx)
			ended <- err
		}()
		attempts := f.Servers[2].Monitor(t)
		redistest.Eventually(t, 15*time.Second, "the call has made several attempts", func() bool { return strings.Count(strings.Join(attempts(), "\n"), "rlock.acquire") > 2 })
		o.wantValue("holdfast.waiting", "red(orders, orders, orders)", 0)
		cancel()
		err := <-ended
		groups.WantErr(t, "Lock", err, context.Canceled)
		groups.WantErrText(t, "Lock", err, "1 of 3 servers replied")
	})
}
