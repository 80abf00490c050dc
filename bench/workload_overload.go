package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	overloadClients = 6
	overloadWait    = time.Second
	overloadLease   = 10 * time.Second
	overloadWork    = 20 * time.Millisecond

	curveRoundTrip = 5 * time.Millisecond
)

// Loads are multiples of the capacity. The chart shows the plain lock at curveLoads, and
// all types are compared at typeLoads.
var (
	curveLoads = []float64{0.5, 1, 2, 5, 10, 20}
	typeLoads  = []float64{2, 20}
)

// An overload is an open loop: calls arrive whether or not earlier ones were served.
type overload struct {
	// types have the same capacity. holdfast measures each of them, and one measurement
	// of a peer counts for all.
	types     []lockType
	roundTrip time.Duration
	load      float64
}

func overloads() (all []overload) {
	locks := []lockType{plainLock, lockTypeNamed("fair"), lockTypeNamed("fenced"), lockTypeNamed("write")}
	semaphores := []lockType{lockTypeNamed("semaphore"), lockTypeNamed("permits")}
	for _, load := range curveLoads {
		o := onCurve(load)
		if slices.Contains(typeLoads, load) {
			o.types = locks
		}
		all = append(all, o)
	}
	for _, load := range typeLoads {
		all = append(all, overload{locks, time.Millisecond, load})
	}
	for _, roundTrip := range []time.Duration{curveRoundTrip, time.Millisecond} {
		for _, load := range typeLoads {
			all = append(all, overload{semaphores, roundTrip, load})
		}
	}
	return all
}

// onCurve returns one point of the chart.
func onCurve(load float64) overload { return overload{[]lockType{plainLock}, curveRoundTrip, load} }

func overloadWorkloads() (all []workload) {
	for _, o := range overloads() {
		name := fmt.Sprintf("overload/%s/%v/%v", o.types[0].name, o.roundTrip, o.load)
		all = append(all, workload{name: name, rounds: everyRound, fits: o.fits, run: o.run})
	}
	for _, r := range requestOverloads() {
		all = append(all, r.workload())
	}
	return all
}

func (o overload) title(typ lockType) string {
	return fmt.Sprintf("%s at %v times capacity, %d ms from Redis", typ.title, o.load, o.roundTrip.Milliseconds())
}

func (o overload) throughput(typ lockType) figure {
	return figure{Name: o.title(typ) + ": throughput", Unit: "sections/s", Better: higher}
}

// shareOfLimit remains meaningful if the peers' polling saturates the machine.
func (o overload) shareOfLimit(typ lockType) figure {
	return figure{Name: o.title(typ) + ": share of the limit", Unit: "%"}
}

// limit returns the acquisitions per second if each occupies a permit for the work and
// two round trips, or the offered load if that is lower.
func (o overload) limit() float64 {
	return min(o.callsPerSecond(), float64(o.types[0].capacity)/(overloadWork+2*o.roundTrip).Seconds())
}

func (o overload) callsPerSecond() float64 {
	return o.load * float64(o.types[0].capacity) / overloadWork.Seconds()
}

func (o overload) requests(typ lockType) figure {
	return figure{Name: o.title(typ) + ": requests per call", Unit: "requests", Better: lower}
}

func (o overload) fits(p peer) bool {
	switch {
	case isSubject(p) || p.name == redislockPeer.name:
		return true
	case o.types[0].capacity == contendedPermits:
		return false
	case p.reference && !isNested(p):
		return o.roundTrip == curveRoundTrip
	default:
		return p.name == redsyncPeer.name || holdfastOrRedisson(p)
	}
}

func (o overload) run(ctx context.Context, b *bench, p peer) (readings []reading, err error) {
	if !isSubject(p) {
		comparedWith := o.types
		if p.reference {
			comparedWith = o.types[:1]
		}
		return o.measure(ctx, b, p, comparedWith)
	}
	for _, typ := range o.types {
		values, failure := o.measure(ctx, b, p, []lockType{typ})
		if failure != nil {
			failure = fmt.Errorf("%s: %w", typ.title, failure)
		}
		readings, err = append(readings, values...), errors.Join(err, failure, flush(ctx, b.redis.Addr()))
	}
	return readings, err
}

// measure measures the first of the types, and reports the result in the rows of all.
func (o overload) measure(ctx context.Context, b *bench, p peer, types []lockType) (readings []reading, _ error) {
	seen, failures := o.offer(ctx, b, types[0], func(args FleetArgs, arrivals []arrival) (fleet, error) {
		return b.openArrivalFleet(ctx, p, args, arrivals)
	})
	if seen == nil {
		return nil, failures
	}
	perSecond, calls := summarize(seen.turns, overloadClients, seen.measured).perSecond, requestedIn(seen.turns, seen.measured)
	requests := slices.Concat(p.requests, waitingRequests)
	for _, typ := range types {
		readings = append(readings,
			reading{o.throughput(typ), perSecond},
			reading{o.shareOfLimit(typ), 100 * perSecond / o.limit()},
			reading{o.requests(typ), (seen.after.calls(requests...) - seen.before.calls(requests...)) / float64(max(1, calls))})
	}
	return readings, failures
}

// An overloadRun is what one measurement has observed.
type overloadRun struct {
	turns         []Turn
	measured      span
	before, after redisCounters
}

// offer offers the load to the fleet that open returns, and checks exclusion. If only some
// calls have failed, it returns both a result and an error.
func (o overload) offer(ctx context.Context, b *bench, typ lockType, open func(FleetArgs, []arrival) (fleet, error)) (*overloadRun, error) {
	relay, addr, err := startRelay(ctx, b.redis.Addr(), o.roundTrip)
	if err != nil {
		return nil, err
	}
	defer relay.stop()
	warmUp, window := b.settings.OverloadWarmUp, b.settings.OverloadWindow
	if 1 < o.load && o.load < 2 {
		window *= 3 // the backlog needs several seconds to build up
	}
	// The last period keeps calls arriving if the window ends late.
	arrivals := drawArrivals(o.callsPerSecond(), warmUp, window, time.Second)
	args := FleetArgs{Addr: addr, Type: typ.name, Clients: overloadClients, CallersEach: 1, Names: 1, Work: overloadWork}
	callers, err := open(args, arrivals)
	if err != nil {
		return nil, err
	}
	measured, before, after, err := observe(callers, b.redis.Addr(), warmUp, window)
	turns, failures := callers.stop()
	if err := errors.Join(err, checkExclusion(turns, typ, measured.to)); err != nil {
		return nil, errors.Join(err, failures)
	}
	return &overloadRun{turns, measured, before, after}, failures
}

// requestedIn counts the calls that arrived in the span.
func requestedIn(turns []Turn, measured span) (calls int) {
	for _, t := range turns {
		if measured.contains(t.Requested) {
			calls++
		}
	}
	return calls
}
