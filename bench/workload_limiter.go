package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	limiterCallers   = 128
	limiterRoundTrip = time.Millisecond // in limiter/far
	scarceRate       = 100              // in limiter/refused and limiter/saturated
	memoryGrants     = 102_400          // a multiple of limiterCallers, also after shrinking
)

// sparePermits returns a load that no library can exhaust. Its interval is shorter than
// the warm-up, so the window includes the cost of removing expired grants.
func sparePermits(callers, names int) limiterLoad {
	return limiterLoad{Callers: callers, Names: names, Rate: 500_000, Interval: 100 * time.Millisecond, Outcome: granted}
}

// A limiterThroughput measures calls that do not wait.
type limiterThroughput struct {
	name, title string
	load        limiterLoad
	far         bool // through the relay
}

var limiterThroughputs = []limiterThroughput{
	{name: "spare/1", title: "1 caller", load: sparePermits(1, 1)},
	{name: "spare/128", title: "128 callers", load: sparePermits(limiterCallers, 1)},
	{name: "names/128", title: "128 callers, a name each", load: sparePermits(limiterCallers, limiterCallers)},
	{name: "far/128", title: "128 callers, Redis 1 ms away", load: sparePermits(limiterCallers, 1), far: true},
	{name: "refused/128", title: "128 callers, all refused", load: limiterLoad{
		Callers: limiterCallers, Names: 1, Rate: scarceRate, Interval: 24 * time.Hour, Outcome: refused,
	}},
}

var (
	saturatedShare    = figure{"rate limiter, 128 waiting callers: allowance used", "%", higher}
	saturatedRequests = figure{"rate limiter, 128 waiting callers: requests", "/grant", lower}
)

func limiterMemoryFigure(callers int) figure {
	return figure{"rate limiter, " + count(callers, "caller") + ": Redis memory", "bytes/grant", lower}
}

func limiterWorkloads() (all []workload) {
	for _, t := range limiterThroughputs {
		all = append(all, limiterWorkload(t.name, everyRound, t.run))
	}
	return append(all,
		limiterWorkload("saturated/128", func(s settings) int { return s.HeldRounds }, runSaturatedLimiter),
		limiterMemory(1), limiterMemory(limiterCallers))
}

// limiterWorkload returns a workload for every library that has a rate limiter. measure
// receives a connection for the server's statistics.
func limiterWorkload(name string, rounds func(settings) int, measure func(context.Context, *bench, peer, *stats) ([]reading, error)) workload {
	run := func(ctx context.Context, b *bench, p peer) ([]reading, error) {
		if isRedisson(p) {
			if err := b.warmUpLimiter(ctx); err != nil {
				return nil, err
			}
		}
		server, err := openStats(b.redis.Addr())
		defer server.close()
		if err != nil {
			return nil, err
		}
		return measure(ctx, b, p, server)
	}
	fits := func(p peer) bool { return p.openLimiter != nil || holdfastOrRedisson(p) }
	return workload{name: "limiter/" + name, rounds: rounds, fits: fits, run: run}
}

func (t limiterThroughput) figures() (rate, cpu figure) {
	name := "rate limiter, " + t.title
	return figure{name + ": throughput", "calls/s", higher}, figure{name + ": Redis CPU", "us/call", lower}
}

func (t limiterThroughput) run(ctx context.Context, b *bench, p peer, server *stats) ([]reading, error) {
	addr, load := b.redis.Addr(), t.load
	load.WarmUp, load.Window = b.settings.Window/4, b.settings.Window
	if t.far {
		relay, relayAddr, err := startRelay(ctx, addr, limiterRoundTrip)
		if err != nil {
			return nil, err
		}
		defer relay.stop()
		addr = relayAddr
		load.WarmUp = load.Window // the peers open many connections through the relay
	}
	if load.Outcome == refused {
		exhaust := load
		exhaust.Callers, exhaust.CallsEach, exhaust.Outcome = 1, load.Rate, granted
		if _, err := b.runLoad(ctx, p, addr, exhaust); err != nil {
			return nil, err
		}
	}
	before, beforeErr := server.read()
	result, err := b.runLoad(ctx, p, addr, load)
	after, afterErr := server.read()
	if err = errors.Join(beforeErr, err, afterErr); result.Total == 0 {
		return nil, err
	}
	rate, cpu := t.figures()
	return []reading{{rate, result.PerSecond}, {cpu, 1e6 * (after.cpu - before.cpu) / float64(result.Total)}}, err
}

// runSaturatedLimiter measures callers that always wait. The warm-up excludes the initial
// burst, and ends between two bursts of a sliding window.
func runSaturatedLimiter(ctx context.Context, b *bench, p peer, server *stats) ([]reading, error) {
	interval := b.settings.LimiterInterval
	load := limiterLoad{
		Callers: limiterCallers, Names: 1, Rate: scarceRate, Interval: interval, Outcome: awaited,
		WarmUp: 5 * interval / 2, Window: 5 * interval,
	}
	var (
		before, after       redisCounters
		beforeErr, afterErr error
		sampler             sync.WaitGroup
	)
	sampler.Go(func() {
		time.Sleep(load.WarmUp)
		before, beforeErr = server.read()
		time.Sleep(load.Window)
		after, afterErr = server.read()
	})
	result, err := b.runLoad(ctx, p, b.redis.Addr(), load)
	sampler.Wait()
	if err := errors.Join(beforeErr, err, afterErr); err != nil {
		return nil, err
	}
	grants, share := allowanceUsed(load, result.Grants)
	requests := after.calls(p.requests...) - before.calls(p.requests...)
	return []reading{{saturatedShare, 100 * share}, {saturatedRequests, requests / float64(max(1, grants))}}, nil
}

// allowanceUsed returns the number of grants in the load's window, and the interval
// divided by the mean time that Rate consecutive grants took. Dividing the number by the
// window would be wrong by up to one burst, depending on where the window ends.
func allowanceUsed(load limiterLoad, times []time.Duration) (grants int, share float64) {
	slices.Sort(times)
	var took time.Duration
	for i := load.Rate; i < len(times); i++ {
		if times[i] >= load.WarmUp && times[i] < load.WarmUp+load.Window {
			grants++
			took += times[i] - times[i-load.Rate]
		}
	}
	return grants, float64(grants) * float64(load.Interval) / float64(max(1, took))
}

// limiterMemory measures the size of a limiter whose grants are all in one interval. It
// runs one round, because that takes long and the size varies little.
func limiterMemory(callers int) workload {
	measure := func(ctx context.Context, b *bench, p peer, server *stats) ([]reading, error) {
		result, err := b.runLoad(ctx, p, b.redis.Addr(), limiterLoad{
			Callers: callers, Names: 1, Rate: 2 * memoryGrants, Interval: 24 * time.Hour, Outcome: granted,
			CallsEach: memoryGrants / b.settings.Shrink / callers,
		})
		if err != nil {
			return nil, err
		}
		size, err := server.keyBytes(ctx)
		return []reading{{limiterMemoryFigure(callers), float64(size) / float64(result.Total)}}, err
	}
	return limiterWorkload(fmt.Sprint("memory/", callers), oneRound, measure)
}
