package main

import (
	"context"
	"fmt"
	"time"
)

// requestTimeout is the time from the arrival of a request until its context is done.
const requestTimeout = overloadWait

// A requestEnd is the way in which a request's context ends at a given time.
type requestEnd struct {
	name    string
	context func(parent context.Context, end time.Time) (context.Context, context.CancelFunc)
}

var requestEnds = []requestEnd{{"deadline", context.WithDeadline}, {"cancellation", withCancelAt}}

// withCancelAt is like context.WithDeadline, but does not reveal the deadline. It models
// the context of an HTTP request whose client times out.
func withCancelAt(parent context.Context, end time.Time) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	timer := time.AfterFunc(time.Until(end), cancel)
	return ctx, func() { timer.Stop(); cancel() }
}

// A requestOverload is an overload of the plain lock whose callers abandon their work when
// their request ends.
type requestOverload struct {
	overload overload
	end      requestEnd
}

func requestOverloads() (all []requestOverload) {
	for _, end := range requestEnds {
		for _, load := range []float64{1.2, 2, 20} {
			all = append(all, requestOverload{overload{[]lockType{plainLock}, time.Millisecond, load}, end})
		}
	}
	return all
}

func (r requestOverload) workload() workload {
	return workload{
		name: fmt.Sprintf("overload/%s/%v", r.end.name, r.overload.load), rounds: everyRound, run: r.run,
		fits: func(p peer) bool { return isSubject(p) || p.name == redislockPeer.name },
	}
}

func (r requestOverload) completed() figure {
	return figure{Name: r.overload.title(plainLock) + ": completed before " + r.end.name, Unit: "requests/s", Better: higher}
}

func (r requestOverload) run(ctx context.Context, b *bench, p peer) ([]reading, error) {
	seen, err := r.overload.offer(ctx, b, plainLock, func(args FleetArgs, arrivals []arrival) (fleet, error) {
		f, err := connectFleet(ctx, args, p.tuned)
		return arrivalFleet{f, arrivals, r.end.serve}, err
	})
	if seen == nil {
		return nil, err
	}
	return []reading{{r.completed(), completedPerSecond(seen.turns, seen.measured)}}, err
}

// serve handles one request. It is not an error if the request ends before its work does.
func (e requestEnd) serve(f *localFleet, client int) (Turn, error) {
	now := time.Now()
	t, end := Turn{Caller: client, Requested: now.UnixNano()}, now.Add(requestTimeout)
	ctx, cancel := e.context(f.ctx, end)
	defer cancel()
	m := f.clients[client].Named(contendedName(0))
	var err error
	if timed, ok := m.(timedMutex); ok {
		err = timed.TryLock(ctx, doWait, overloadLease)
	} else {
		err = m.Lock(ctx)
	}
	if err != nil {
		// A dial can time out before ctx reports that it is done.
		if ctx.Err() != nil || !time.Now().Before(end) {
			err = nil
		}
		return t, err
	}
	return f.workAndUnlock(t, m, min(f.args.Work, time.Until(end)))
}

// completedPerSecond returns the rate of turns whose work finished in the span, and before
// their request ended.
func completedPerSecond(turns []Turn, measured span) float64 {
	completed := 0
	for _, t := range turns {
		if measured.contains(t.Released) && time.Duration(t.Released-t.Requested) < requestTimeout {
			completed++
		}
	}
	return float64(completed) / time.Duration(measured.to-measured.from).Seconds()
}
