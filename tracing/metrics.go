package tracing

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// buckets, in seconds, tell a free lock (about a millisecond) from a wait for a
// neighbour, for a batch job, and from one that outlived the default lease.
var buckets = []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 300, 1800}

// instruments are the metrics, and the attributes that go with them.
type instruments struct {
	acquireDuration metric.Float64Histogram
	holdDuration    metric.Float64Histogram
	held            metric.Int64UpDownCounter
	waiting         metric.Int64UpDownCounter
	renewals        metric.Int64Counter
	lost            metric.Int64Counter
	subscriptions   metric.Int64UpDownCounter
	permits         metric.Int64UpDownCounter
	latchWait       metric.Float64Histogram

	sets sync.Map // label -> metric.MeasurementOption, of labels without a name
}

func newInstruments(m metric.Meter) (*instruments, error) {
	i := &instruments{}
	var errs [9]error
	i.acquireDuration, errs[0] = m.Float64Histogram(MetricAcquireDuration, metric.WithUnit("s"),
		metric.WithExplicitBucketBoundaries(buckets...),
		metric.WithDescription("Time taken to acquire a lock, including waiting, by outcome."))
	i.holdDuration, errs[1] = m.Float64Histogram(MetricHoldDuration, metric.WithUnit("s"),
		metric.WithExplicitBucketBoundaries(buckets...),
		metric.WithDescription("Time from acquiring a lock to the end of the hold, by outcome."))
	i.held, errs[2] = m.Int64UpDownCounter(MetricHeld, metric.WithUnit("{hold}"),
		metric.WithDescription("Number of active holds."))
	i.waiting, errs[3] = m.Int64UpDownCounter(MetricWaiting, metric.WithUnit("{waiter}"),
		metric.WithDescription("Number of acquire calls waiting for another owner to release a lock."))
	i.renewals, errs[4] = m.Int64Counter(MetricRenewals, metric.WithUnit("{renewal}"),
		metric.WithDescription("Number of lease renewals, by outcome: renewed, lost or unknown."))
	i.lost, errs[5] = m.Int64Counter(MetricLost, metric.WithUnit("{hold}"),
		metric.WithDescription("Number of holds that were lost."))
	i.subscriptions, errs[6] = m.Int64UpDownCounter(MetricSubscriptions, metric.WithUnit("{channel}"),
		metric.WithDescription("Number of subscribed pub/sub channels."))
	i.permits, errs[7] = m.Int64UpDownCounter(MetricPermits, metric.WithUnit("{permit}"),
		metric.WithDescription("Number of semaphore permits currently held."))
	i.latchWait, errs[8] = m.Float64Histogram(MetricLatchWait, metric.WithUnit("s"),
		metric.WithExplicitBucketBoundaries(buckets...),
		metric.WithDescription("Time spent waiting for a latch, by outcome."))
	return i, errors.Join(errs[:]...)
}

// inMetrics is what metrics call the lock of that name; empty is no attribute.
func (t *Tracer) inMetrics(name string) string {
	if t.metrics == nil || t.metricName == nil {
		return name
	}
	return t.metricName(name)
}

// groupInMetrics names a group as its own name does, "multi(orders, users)", but each member's name once and in
// one order: a hundred orders are one series, and so are three.
func (t *Tracer) groupInMetrics(kind, name string, members func() []string) string {
	if t.metrics == nil || t.metricName == nil {
		return name
	}
	var names []string
	for _, member := range members() {
		if called := t.metricName(member); called != "" {
			names = append(names, called)
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return kind + "(" + strings.Join(slices.Compact(names), ", ") + ")"
}

// A label is what a metric tells apart; an empty field is no attribute.
type label struct{ kind, name, outcome, failed string }

// lock labels a metric of one lock.
func (i *instruments) lock(kind, name string) metric.MeasurementOption {
	return i.labels(label{kind: kind, name: name})
}

// end labels a metric of one lock that tells outcomes apart, and of those that are errors the types.
func (i *instruments) end(kind, name, outcome, failed string) metric.MeasurementOption {
	return i.labels(label{kind, name, outcome, failed})
}

// renewal labels the renewals, which are counted for all locks together: a batch
// renews many.
func (i *instruments) renewal(outcome string) metric.MeasurementOption {
	return i.labels(label{outcome: outcome})
}

// labels makes the attributes of a label. Those without a name are few, kinds times
// outcomes and types of errors, and kept. Those with one are not: names come and go, and a cache that
// forgets nothing would grow for as long as the program runs.
func (i *instruments) labels(l label) metric.MeasurementOption {
	if l.name != "" {
		return l.option()
	}
	if kept, ok := i.sets.Load(l); ok {
		return kept.(metric.MeasurementOption)
	}
	kept, _ := i.sets.LoadOrStore(l, l.option())
	return kept.(metric.MeasurementOption)
}

func (l label) option() metric.MeasurementOption {
	all := make([]attribute.KeyValue, 0, 3) // one more of what failed
	if l.kind != "" {
		all = append(all, AttrKind.String(l.kind))
	}
	if l.name != "" {
		all = append(all, attrName(l.name))
	}
	if l.outcome != "" {
		all = append(all, AttrOutcome.String(l.outcome))
	}
	if l.failed != "" {
		all = append(all, AttrErrorType.String(l.failed))
	}
	return metric.WithAttributeSet(attribute.NewSet(all...))
}
