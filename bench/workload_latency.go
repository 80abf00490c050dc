package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// latencyCallers are the numbers of concurrent callers in the latency workloads.
var latencyCallers = [...]int{1, 16, 128}

// zoneRoundTrip is the round-trip time between two machines in one zone.
const zoneRoundTrip = 500 * time.Microsecond

// A location is the distance between the callers and Redis.
type location struct {
	name   string // the workload's name
	suffix string // appended to a figure's name
}

var (
	loopback = location{"latency", ""}
	sameZone = location{"far", ", Redis half a millisecond away"}
)

// pingFigure shows the actual round-trip time through the relay, including its overhead.
var pingFigure = figure{Name: "a PING" + sameZone.suffix + ": p50", Unit: "ms"}

// latencies measure the duration of a pair, with Redis on loopback and behind the relay.
func latencies() (all []workload) {
	for _, at := range []location{loopback, sameZone} {
		for _, callers := range latencyCallers {
			all = append(all, workload{
				name: fmt.Sprintf("%s/%d", at.name, callers), rounds: everyRound, fits: anyGoLibrary,
				run: func(ctx context.Context, b *bench, p peer) ([]reading, error) { return latency(ctx, b, p, at, callers) },
			})
		}
	}
	return all
}

func latency(ctx context.Context, b *bench, p peer, at location, callers int) (readings []reading, err error) {
	addr := b.redis.Addr()
	if at == sameZone {
		relay, relayAddr, err := startRelay(ctx, addr, zoneRoundTrip)
		if err != nil {
			return nil, err
		}
		defer relay.stop()
		addr = relayAddr
		if callers == 1 {
			median, err := ping(ctx, addr)
			if err != nil {
				return nil, err
			}
			readings = append(readings, reading{pingFigure, median})
		}
	}
	took, err := timePairs(ctx, b, p, addr, callers)
	if len(took) == 0 {
		return readings, err
	}
	median, tail := latencyFigures(callers, at)
	return append(readings, reading{median, quantile(took, 0.5)}, reading{tail, quantile(took, 0.99)}), err
}

func latencyFigures(callers int, at location) (median, tail figure) {
	name := fmt.Sprintf("time of a pair, %s%s: ", count(callers, "caller"), at.suffix)
	return figure{Name: name + "p50", Unit: "ms", Better: lower}, figure{Name: name + "p99", Unit: "ms", Better: lower}
}

// ping returns the median duration of a PING, in milliseconds.
func ping(ctx context.Context, addr string) (float64, error) {
	rdb := newRedis(addr)
	defer func() { _ = rdb.Close() }()
	took := make([]time.Duration, 100)
	for i := range took {
		start := time.Now()
		if err := rdb.Ping(ctx).Err(); err != nil {
			return 0, err
		}
		took[i] = time.Since(start)
	}
	slices.Sort(took)
	return quantile(took, 0.5), nil
}

// timePairs runs uncontended pairs and returns their durations, sorted.
func timePairs(ctx context.Context, b *bench, p peer, addr string, callers int) (took []time.Duration, err error) {
	l, err := p.open(addr, lease)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	warm := time.Now().Add(b.settings.Window / 4)
	work, each := make([]operation, callers), make([][]time.Duration, callers)
	for i := range work {
		pair := pairOperation(l, i)
		work[i] = func(ctx context.Context) error {
			start := time.Now()
			err := pair(ctx)
			if end := time.Now(); err == nil && end.After(warm) {
				each[i] = append(each[i], end.Sub(start))
			}
			return err
		}
	}
	result := b.drive(ctx, work)
	took = slices.Concat(each...)
	slices.Sort(took)
	return took, result.problem()
}
