package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// latencyCallers are how many callers lock and unlock at once while the time of a pair is taken.
var latencyCallers = [...]int{1, 16, 128}

// trip is how much longer an answer of Redis takes between two machines of one zone.
const trip = 500 * time.Microsecond

// A place is where Redis is.
type place struct {
	name  string // of the measurement
	where string // in a figure's name
}

var (
	here = place{"latency", ""}
	away = place{"far", ", Redis half a millisecond away"}
)

// question is what the distance adds up to, with all that it costs to make it.
var question = figure{Name: "a PING" + away.where + ": p50", Unit: "ms"}

// latencies measure how long a pair takes: next to Redis, and as far from it as services mostly are.
func latencies() (all []measurement) {
	for _, at := range []place{here, away} {
		for _, callers := range latencyCallers {
			all = append(all, measurement{
				name: fmt.Sprintf("%s/%d", at.name, callers), rounds: everyRound, fits: anyPeer,
				run: func(ctx context.Context, b *bench, p peer) ([]reading, error) { return latency(ctx, b, p, at, callers) },
			})
		}
	}
	return all
}

func latency(ctx context.Context, b *bench, p peer, at place, callers int) (readings []reading, err error) {
	addr := b.redis.addr
	if at == away {
		relay, far, err := startRelay(ctx, addr, trip)
		if err != nil {
			return nil, err
		}
		defer relay.stop()
		addr = far
		if callers == 1 {
			asked, err := ping(ctx, addr)
			if err != nil {
				return nil, err
			}
			readings = append(readings, reading{question, asked})
		}
	}
	took, err := timePairs(ctx, b, p, addr, callers)
	if len(took) == 0 {
		return readings, err
	}
	median, tail := latencyFigures(callers, at)
	return append(readings, reading{median, quantile(took, 0.5)}, reading{tail, quantile(took, 0.99)}), err
}

func latencyFigures(callers int, at place) (median, tail figure) {
	name := fmt.Sprintf("time of a pair, %s%s: ", count(callers, "caller"), at.where)
	return figure{Name: name + "p50", Unit: "ms", Better: lower}, figure{Name: name + "p99", Unit: "ms", Better: lower}
}

// ping is how long one question takes, in milliseconds.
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

// timePairs has callers lock and unlock, and tells how long each pair took, sorted.
func timePairs(ctx context.Context, b *bench, p peer, addr string, callers int) (took []time.Duration, err error) {
	l, err := p.open(addr, lease)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	warm := time.Now().Add(b.settings.Window / 4)
	work, each := make([]func(context.Context) error, callers), make([][]time.Duration, callers)
	for i := range work {
		pair := pairsOf(l, i)
		work[i] = func(ctx context.Context) error {
			start := time.Now()
			err := pair(ctx)
			if end := time.Now(); err == nil && end.After(warm) {
				each[i] = append(each[i], end.Sub(start))
			}
			return err
		}
	}
	t := drive(ctx, b.settings.Window/4, b.settings.Window, work)
	took = slices.Concat(each...)
	slices.Sort(took)
	return took, t.problem()
}
