package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// withMeter makes a client report metrics to c, but no spans.
func (c *collector) withMeter() holdfast.Option {
	return holdfast.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(c.replaceReader())))
}

// wantSeries fails the test unless the series that have a lock.kind are exactly want.
// Each is written as the metric's name followed by the lock's kind, name and outcome.
func (c *collector) wantSeries(want ...string) {
	c.Helper()
	var got []string
	for name, i := range c.instruments() {
		for _, attributes := range i.series {
			if attributes.HasValue(tracing.AttrKind) {
				got = append(got, label(name, attributes, tracing.AttrKind, tracing.AttrName, tracing.AttrOutcome))
			}
		}
	}
	c.wantLabels("series", got, want)
}

// wantSpans fails the test unless the started spans are exactly want. Each is written as
// the span's name followed by the lock's kind and name.
func (c *collector) wantSpans(want ...string) {
	c.Helper()
	var got []string
	for _, s := range c.Spans.Started() {
		got = append(got, label(s.Name(), attribute.NewSet(s.Attributes()...), tracing.AttrKind, tracing.AttrName))
	}
	c.wantLabels("spans", got, want)
}

func (c *collector) wantLabels(what string, got, want []string) {
	c.Helper()
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		c.Errorf("%s: got\n%s\nwant\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// label returns name, followed by the values of those keys that are in attributes.
func label(name string, attributes attribute.Set, keys ...attribute.Key) string {
	for _, key := range keys {
		if value, ok := attributes.Value(key); ok {
			name += " " + value.AsString()
		}
	}
	return name
}

// lifecycleLabels returns the series and the spans that acquiring and releasing a lock
// produces.
func lifecycleLabels(kind, name string) (series, spans []string) {
	lock := strings.TrimSuffix(" "+kind+" "+name, " ")
	return []string{
		"holdfast.acquire.duration" + lock + " acquired", "holdfast.held" + lock, "holdfast.lost" + lock,
		"holdfast.hold.duration" + lock + " unlocked",
	}, []string{"lock.acquire" + lock, "lock.hold" + lock, "lock.release" + lock}
}

// beforeColon returns the part of name before the first colon.
func beforeColon(name string) string {
	group, _, _ := strings.Cut(name, ":")
	return group
}

func newMiniredisClient(t *testing.T, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	quiet := holdfast.WithLogger(slog.New(slog.DiscardHandler))
	return fixture.NewClient(t, redistest.StartMiniredis(t).Client(t), append([]holdfast.Option{quiet}, opts...)...)
}

// Metrics use the mapped name, and omit an empty one. A multi or quorum lock is named
// after the sorted, distinct mapped names of its members. Spans keep the full name.
func TestWithMetricNamesGroupsMetricsButNotSpans(t *testing.T) {
	servers := []*holdfast.Client{newMiniredisClient(t), newMiniredisClient(t), newMiniredisClient(t)}
	red := func(c *holdfast.Client, name string) holdfast.Lock {
		return c.RedLock(servers[0].RLock(name), servers[1].RLock(name), servers[2].RLock(name))
	}
	for _, test := range []struct {
		name       string
		lock       func(c *holdfast.Client) holdfast.Lock
		kind, full string // without a name function
		grouped    string // with beforeColon
	}{
		{"plain", func(c *holdfast.Client) holdfast.Lock { return c.RLock("orders:42") }, "rlock", "orders:42", "orders"},
		{"fair", func(c *holdfast.Client) holdfast.Lock { return c.FairLock("orders:42") }, "fair", "orders:42", "orders"},
		{"mapped to an empty name", func(c *holdfast.Client) holdfast.Lock { return c.RLock(":42") }, "rlock", ":42", ""},
		{"multi", func(c *holdfast.Client) holdfast.Lock {
			return c.MultiLock(c.RLock("users:7"), c.RLock("orders:42"), c.RLock("orders:3"), c.RLock(":1"))
		}, "multi", "multi(users:7, orders:42, orders:3, :1)", "multi(orders, users)"},
		{"multi mapped to empty names", func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(c.RLock(":1"), c.RLock(":2")) }, "multi", "multi(:1, :2)", ""},
		{"quorum", func(c *holdfast.Client) holdfast.Lock { return red(c, "orders:42") }, "red", "red(orders:42, orders:42, orders:42)", "red(orders)"},
		{"multi of a quorum", func(c *holdfast.Client) holdfast.Lock { return c.MultiLock(red(c, "orders:42"), c.RLock("users:7")) },
			"multi", "multi(red(orders:42, orders:42, orders:42), users:7)", "multi(orders, users)"},
	} {
		t.Run(test.name, func(t *testing.T) {
			for want, opts := range map[string][]holdfast.Option{
				test.full:    {holdfast.WithMetricNames(nil)},
				test.grouped: {holdfast.WithMetricNames(beforeColon)},
			} {
				c := newCollector(t)
				client := newMiniredisClient(t, append(opts, c.withMeter(), holdfast.WithTracerProvider(c.provider))...)
				if err := test.lock(client).Do(t.Context(), func(context.Context) error { return nil }); err != nil {
					t.Fatal(err)
				}
				_ = client.Close()
				series, _ := lifecycleLabels(test.kind, want)
				c.wantSeries(series...)
				_, spans := lifecycleLabels(test.kind, test.full)
				c.wantSpans(spans...)
			}
		})
	}
}

// WithMetricNames maps "orders:42" to "orders". A call that waits and times out appears
// under that name, in the counts of waiters and abandoned waits and in the acquire duration.
func TestAWaiterIsCountedUnderTheNameOfItsGroup(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := newCollector(t)
		client := newMiniredisClient(t, c.withMeter(), holdfast.WithMetricNames(beforeColon))
		holder := client.RLock("orders:42")
		hold, err := holder.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, err = holder.TryLock(t.Context(), time.Second, 0)
		fixture.WantError(t, "TryLock", err, holdfast.ErrNotAcquired)
		fixture.WantError(t, "Unlock", hold.Unlock(t.Context()), nil)
		series, _ := lifecycleLabels("rlock", "orders")
		c.wantSeries(append(series, "holdfast.waiting rlock orders", "holdfast.abandoned_waits rlock orders",
			"holdfast.acquire.duration rlock orders not_acquired")...)
	})
}

// The lock still works, its metrics have no lock.name, and the panic is logged once.
func TestPanicInTheNameFunctionOnlyOmitsTheName(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c, log := newCollector(t), &fixture.Log{}
		client := newMiniredisClient(t, c.withMeter(), holdfast.WithLogger(log.Logger()), holdfast.WithMetricNames(func(name string) string {
			panic("no number in " + name)
		}))
		for i := range 3 {
			err := client.RLock(fmt.Sprint("orders:", i)).Do(t.Context(), func(context.Context) error { return nil })
			fixture.WantError(t, "Do", err, nil)
		}
		series, _ := lifecycleLabels("rlock", "")
		c.wantSeries(series...)
		lines := log.Lines(t, "holdfast: the function passed to WithMetricNames panicked")
		if len(lines) != 1 || lines[0]["lock"] != "orders:0" || lines[0]["error"] != "no number in orders:0" {
			t.Errorf("got lines %v, want one about orders:0", lines)
		}
	})
}

func TestTheNameFunctionIsNotCalledWithoutAMeterProvider(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := newCollector(t)
		client := newMiniredisClient(t, holdfast.WithTracerProvider(c.provider), holdfast.WithMetricNames(func(string) string {
			t.Error("got a call of the name function, want none")
			return ""
		}))
		for _, lock := range []holdfast.Lock{client.RLock("orders:42"), client.MultiLock(client.RLock("orders:1"), client.RLock("orders:2"))} {
			fixture.WantError(t, "Do", lock.Do(t.Context(), func(context.Context) error { return nil }), nil)
		}
	})
}

// Redis accepts any bytes in a key, but an exporter would reject the whole batch.
func TestInvalidUTF8InANameIsReplacedInSpansAndMetrics(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := newCollector(t)
		client := newMiniredisClient(t, c.withMeter(), holdfast.WithTracerProvider(c.provider))
		fixture.WantError(t, "Do", client.RLock("orders:\xff\xfe1").Do(t.Context(), func(context.Context) error { return nil }), nil)
		series, spans := lifecycleLabels("rlock", "orders:\uFFFD1")
		c.wantSeries(series...)
		c.wantSpans(spans...)
	})
}

// A client uses 1010 names, which exceeds the limit of 1000. One log line names the first
// lock beyond the limit, and a later multi lock is recorded under the name _OTHER.
func TestTooManyMetricNamesCauseOneWarning(t *testing.T) {
	t.Parallel()
	fixture.InBubble(t, func(v *fixture.Bubble) {
		c, log := newCollector(v.T), &fixture.Log{}
		client := v.NewLink(c.withMeter(), holdfast.WithLogger(log.Logger())).Client
		for i := range 1010 {
			fixture.WantError(v.T, "Wait", client.CountDownLatch(fmt.Sprint("run:", i)).Wait(v.Context()), nil)
		}
		multi := client.MultiLock(client.RLock("a"), client.RLock("b"))
		fixture.WantError(v.T, "Do", multi.Do(v.Context(), func(context.Context) error { return nil }), nil)
		series, _ := lifecycleLabels("multi", "_OTHER")
		c.wantSeries(series...)
		lines := log.Lines(v, "holdfast: too many lock names for metrics; group them with WithMetricNames")
		if len(lines) != 1 || lines[0]["lock"] != "run:1000" {
			v.Errorf("got %v, want one line about run:1000", lines)
		}
	})
}
