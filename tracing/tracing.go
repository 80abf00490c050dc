package tracing

import (
	"context"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast/internal/abridge"
	"github.com/holdfast-go/holdfast/internal/relay"
)

// Tracer is not for applications. It emits spans and metrics. A nil *Tracer is valid and
// emits nothing. It is safe for concurrent use.
type Tracer struct {
	spans   trace.Tracer // nil if spans are disabled
	metrics *instruments // nil if metrics are disabled
	relay   *relay.Relay // set by WithRelay; may be nil

	// Pointers keep Tracer comparable.
	metricName *func(name string) string // nil if metrics use the full name, up to a limit
	onOverflow *func(name string)        // set by WithOverflowHandler; may be nil
	onPanic    *func(reason string)      // set by WithPanicHandler; may be nil
}

// New is not for applications. It returns a Tracer for the given providers. A nil
// provider disables its signal and does not select the global provider. If both are nil,
// New returns a nil *Tracer, which is valid.
//
// If the first metricNames argument is false, metrics omit the lock.name attribute, which
// limits their cardinality. The default is true, and further arguments are ignored. Spans
// always have the attribute.
//
// New returns an error if the meter provider cannot create an instrument.
func New(tp trace.TracerProvider, mp metric.MeterProvider, metricNames ...bool) (*Tracer, error) {
	if tp == nil && mp == nil {
		return nil, nil
	}
	t := &Tracer{}
	if tp != nil {
		t.spans = tp.Tracer(Scope, trace.WithInstrumentationVersion(version()))
	}
	if mp == nil {
		return t, nil
	}
	if len(metricNames) > 0 && !metricNames[0] {
		t = t.WithMetricNames(func(string) string { return "" })
	}
	var err error
	if t.metrics, err = newInstruments(mp.Meter(Scope, metric.WithInstrumentationVersion(version()))); err != nil {
		return nil, err
	}
	for _, outcome := range []string{Renewed, Lost, Unknown} {
		t.Renewals(outcome, 0) // initialize the series before the first failure
	}
	t.unconfirmedReleases(0)
	t.initLossReasons()
	return t, nil
}

func (t *Tracer) initLossReasons() {
	defer t.recoverPanic()
	for _, reason := range []LossReason{LossLeaseExpired, LossMaxHold, LossKeyGone, LossForceUnlocked, LossNotRenewed} {
		t.metrics.countLosses(context.Background(), reason, 0)
	}
}

// WithMetricNames returns a copy of t whose metrics use metricName(name) as the lock.name
// attribute. An empty result omits the attribute, and the number of results is not limited.
// A nil function selects the default, which is the full name for the first 1,000 names.
// metricName is called once per acquisition, before any command is sent, and must not
// panic.
func (t *Tracer) WithMetricNames(metricName func(name string) string) *Tracer {
	if t == nil {
		return nil
	}
	renamed := *t
	renamed.metricName = nil
	if metricName != nil {
		renamed.metricName = &metricName
	}
	return &renamed
}

// Enabled reports whether t emits anything, so that callers can skip computing expensive
// attributes.
func (t *Tracer) Enabled() bool { return t != nil }

// HasSpans reports whether t emits spans.
func (t *Tracer) HasSpans() bool { return t != nil && t.spans != nil }

// Renewal counts one renewal. outcome is [Renewed], [Lost] or [Unknown].
func (t *Tracer) Renewal(outcome string) { t.Renewals(outcome, 1) }

// Renewals counts n renewals with the same outcome.
func (t *Tracer) Renewals(outcome string, n int64) {
	t.addLater(MetricRenewals, attrKey{outcome: outcome}, n) // one batch renews many names
}

// ReplicaWait records how long a batch waited for replicas.
func (t *Tracer) ReplicaWait(waited time.Duration, acknowledged bool) {
	if t == nil || t.metrics == nil {
		return
	}
	outcome := Unacknowledged
	if acknowledged {
		outcome = Acknowledged
	}
	t.measureLater(func() {
		defer t.recoverPanic()
		t.metrics.replicaWait.Record(context.Background(), waited.Seconds(), t.metrics.outcomeAttrs(subject{}, outcome, "")...)
	})
}

// QuorumFailures counts n acquires that failed on one server of a quorum lock.
func (t *Tracer) QuorumFailures(server string, n int64) {
	t.addLater(MetricQuorumFailures, attrKey{server: server}, n)
}

// Subscriptions adds delta, which may be negative, to the number of subscribed channels.
func (t *Tracer) Subscriptions(delta int) { t.addLater(MetricSubscriptions, attrKey{}, int64(delta)) }

// attrName returns the lock.name attribute.
func attrName(name string) attribute.KeyValue { return AttrName.String(exportable(name)) }

// exportable shortens a long name. A name may contain any bytes, so it also replaces invalid
// UTF-8. Exporters would otherwise reject the whole batch that contains it.
func exportable(name string) string { return strings.ToValidUTF8(abridge.Name(name), "\uFFFD") }

// start starts a span, or returns a no-op span if spans are disabled. It builds the
// attributes itself, so that callers pay nothing for them in that case. The span links to
// link if that is valid.
//
// A sampler may use the attributes and the link, so even a span that it drops needs them.
func (t *Tracer) start(ctx context.Context, span, kind, name, owner string, link trace.SpanContext) trace.Span {
	if t.spans == nil {
		return trace.SpanFromContext(context.Background())
	}
	storage := startStoragePool.Get().(*startStorage)
	defer startStoragePool.Put(storage)
	attributes := append(storage.attributes[:0], AttrKind.String(kind), attrName(name))
	if owner != "" {
		attributes = append(attributes, AttrOwner.String(owner))
	}
	options := append(storage.options[:0], trace.WithAttributes(attributes...))
	if link.IsValid() {
		storage.links[0] = trace.Link{SpanContext: link}
		options = append(options, trace.WithLinks(storage.links[:]...))
	}
	_, s := t.spans.Start(ctx, span, options...)
	return s
}

// A startStorage backs the arguments of one call to trace.Tracer.Start. It can be reused
// afterwards, because trace.NewSpanStartConfig copies the attributes and links.
type startStorage struct {
	attributes [3]attribute.KeyValue
	links      [1]trace.Link
	options    [2]trace.SpanStartOption
}

var startStoragePool = sync.Pool{New: func() any { return new(startStorage) }}
