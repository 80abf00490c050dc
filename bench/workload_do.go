package main

import (
	"context"
	"errors"
	"strconv"
	"time"

	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-go/holdfast"
)

const (
	doCallers = 128
	doWait    = 5 * time.Second // as in the README
)

var (
	doOnServer  = figure{Name: "Do with a new name, 128 callers", Unit: "calls/s", Better: higher}
	doOnCluster = figure{Name: doOnServer.Name + ", cluster", Unit: "calls/s", Better: higher}
	doTelemetry = newComparison(doOnServer.Name+", telemetry", "without it", "calls/s")
)

// doCalls measure the call that the README recommends, as a service makes it.
func doCalls() []workload {
	server := func(ctx context.Context, b *bench, p peer) ([]reading, error) {
		rate, err := b.doRate(ctx, p, b.redis.Addr())
		return []reading{{doOnServer, rate}}, err
	}
	cluster := func(ctx context.Context, b *bench, p peer) ([]reading, error) {
		addrs, err := b.cluster(ctx)
		if err != nil {
			return nil, err
		}
		rate, err := b.doRate(ctx, p, addrs)
		return []reading{{doOnCluster, rate}}, err
	}
	withoutTelemetry := func(ctx context.Context, b *bench) (float64, error) {
		return b.doRate(ctx, holdfastPeer, b.redis.Addr())
	}
	return []workload{
		{name: "do/server", rounds: everyRound, fits: anyLibrary, run: server},
		{name: "do/cluster", rounds: everyRound, fits: anyLibrary, run: cluster},
		alternate("do/telemetry", doTelemetry, doRateWithTelemetry, withoutTelemetry),
		{name: "do/request", rounds: everyRound, fits: anyGoLibrary, run: requestCost},
	}
}

func (b *bench) doRate(ctx context.Context, p peer, addr string) (float64, error) {
	if isRedisson(p) {
		return b.redissonDo(addr)
	}
	l, err := p.tuned(addr)
	if err != nil {
		return 0, err
	}
	rate, err := b.driveDo(ctx, l)
	return rate, errors.Join(err, l.Close())
}

// doRateWithTelemetry records all metrics and samples 1% of the traces. Exporting is left
// out, because its cost depends on the exporter.
func doRateWithTelemetry(ctx context.Context, b *bench) (_ float64, err error) {
	meters := sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader()))
	tracers := sdktrace.NewTracerProvider(
		sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(0.01))),
		sdktrace.WithBatcher(tracetest.NewNoopExporter()))
	defer func() { err = errors.Join(err, meters.Shutdown(ctx), tracers.Shutdown(ctx)) }()
	l, err := openHoldfastWith(b.redis.Addr(), lease,
		holdfast.WithMeterProvider(meters),
		holdfast.WithMetricNames(func(string) string { return "orders" }),
		holdfast.WithTracerProvider(tracers))
	if err != nil {
		return 0, err
	}
	rate, err := b.driveDo(ctx, l)
	return rate, errors.Join(err, l.Close())
}

func (b *bench) driveDo(ctx context.Context, l locker) (float64, error) {
	work := make([]operation, doCallers)
	for i := range work {
		order := i
		work[i] = func(ctx context.Context) error {
			ctx, cancel := context.WithCancel(ctx) // like the context of a request
			defer cancel()
			order += doCallers
			return do(ctx, l, "lock:orders:"+strconv.Itoa(order))
		}
	}
	result := b.drive(ctx, work)
	return result.perSecond(), result.problem()
}

// do runs an empty critical section. The other libraries have no Do, so they lock and
// unlock.
func do(ctx context.Context, l locker, name string) error {
	if l, ok := l.(*holdfastLocker); ok {
		return l.client.RLock(name).Do(ctx, context.Context.Err, holdfast.WithWait(doWait))
	}
	m := l.Named(name)
	if err := m.Lock(ctx); err != nil {
		return err
	}
	return m.Unlock(ctx)
}
