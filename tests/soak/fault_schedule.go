package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// injectFaults runs the fault schedules until the round's duration has passed and each
// fault has occurred often enough. The round ends with a period without faults, in which
// background work can finish.
func (r *runner) injectFaults(ctx context.Context) {
	const quietPeriod = 1500 * time.Millisecond
	began := time.Now()
	end, cancelEnd := context.WithCancel(ctx)
	defer cancelEnd()
	var watchers, running sync.WaitGroup
	defer watchers.Wait()
	defer cancelEnd()
	watchers.Go(func() {
		watchFreezes(func(from, to int64) {
			r.recorder.add(event{Kind: kindFreeze, Call: from, Time: to, What: "controller late"})
		}, end.Done())
	})
	watchers.Go(func() { r.watchServers(end) })

	faulting, cancel := context.WithCancel(end)
	defer cancel()
	schedules := r.schedules()
	for name, faults := range schedules {
		interval := r.FaultInterval
		if name == "worker" {
			interval *= 4 // a killed holder blocks a lock for a whole lease
		}
		if len(faults) > 0 {
			running.Go(func() { r.runSchedule(faulting, ctx, name, faults, interval) })
		}
	}
	finished := func(now time.Time) bool {
		passed := now.Sub(began)
		return passed > r.Duration-quietPeriod && (r.injectedEnough(schedules) || passed > 2*r.Duration) ||
			r.pool.failed() != nil || r.stuckErr() != nil
	}
	for tick := time.Tick(100 * time.Millisecond); faulting.Err() == nil; {
		select {
		case now := <-tick:
			if finished(now) {
				cancel()
			}
		case <-faulting.Done():
		}
	}
	running.Wait()
	select {
	case <-time.After(quietPeriod):
	case <-ctx.Done():
	}
	r.Duration = time.Since(began)
}

// injectedEnough reports whether every scheduled fault has been injected MinFaults times.
func (r *runner) injectedEnough(schedules map[string][]fault) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, faults := range schedules {
		for _, f := range faults {
			if r.injected[f.name] < r.MinFaults {
				return false
			}
		}
	}
	return true
}

// schedules returns the round's lists of faults, by name. They run concurrently.
func (r *runner) schedules() map[string][]fault {
	schedules := map[string][]fault{"link": linkFaults, "worker": workerFaults}
	switch {
	case r.reliesOnGrace():
		schedules["server"] = failoverFaults(r.Topology, handovers...)
	case r.Failover:
		schedules["server"] = failoverFaults(r.Topology)
	case r.Planned:
		schedules = map[string][]fault{"server": plannedFaults}
	case r.Lossy:
		schedules["link"] = nil // the overlap bounds assume working links
		schedules["worker"] = nil
		schedules["server"] = map[string][]fault{
			"standalone": lossyServerFaults, "sentinel": lossySentinelFaults, "cluster": lossyClusterFaults,
		}[r.Topology]
	default:
		schedules["server"] = map[string][]fault{
			"standalone": serverFaults, "sentinel": sentinelFaults, "cluster": clusterFaults, "quorum": quorumFaults,
		}[r.Topology]
	}
	if r.Topology == "sentinel" && !r.Lossy && !r.Failover { // a slow failover must not delay the rest
		schedules["failover"], schedules["server"] = sentinelFaults[:1], sentinelFaults[1:]
	}
	if r.Host {
		schedules["host"] = hostFaults
	} else if !r.Lossy { // only a host round has an exporter
		schedules["host"] = []fault{faultNamed(hostFaults, loggerBlocked)}
	}
	if r.Load["queue"] > 0 {
		schedules = map[string][]fault{"waiters": waiterFaults}
	}
	if r.Killable == 0 {
		schedules["worker"] = nil
	}
	if r.Faults != nil { // empty: none
		for name, faults := range schedules {
			schedules[name] = slices.DeleteFunc(slices.Clone(faults),
				func(f fault) bool { return !slices.Contains(r.Faults, f.name) })
		}
	}
	return schedules
}

// runSchedule injects the faults in random order and repeats, so that each is equally
// frequent.
func (r *runner) runSchedule(ctx, abort context.Context, name string, faults []fault, interval time.Duration) {
	rng := randomStream(r.Seed, r.Name+"/"+name)
	f := &injector{ctx: ctx, abort: abort, deployment: r.deployment, pool: r.pool, rng: rng,
		recorder: r.recorder, watchdog: r.Watchdog}
	for {
		for _, i := range rng.Perm(len(faults)) {
			f.sleep(interval/2, 3*interval/2)
			if ctx.Err() != nil || r.stuckErr() != nil {
				return
			}
			r.inject(f, faults[i])
			if !losesData(faults[i].name) {
				continue
			}
			f.lostAt = time.Now()
			if r.reliesOnGrace() { // the next fault needs locks that it can lose
				f.sleep(r.gracePeriod(), r.gracePeriod())
			} else { // the next fault sometimes falls within the recovery delay
				f.sleep(recoveryDelay/2, 3*recoveryDelay)
			}
		}
		if r.Once {
			return
		}
	}
}

// inject injects one fault, and records it once it has ended.
func (r *runner) inject(f *injector, fault fault) {
	start := now()
	hit, err := fault.inject(f)
	if errors.Is(err, errNoKillableWorker) || errors.Is(err, errNoMaster) {
		return
	}
	e := event{Kind: kindFault, Call: start, Worker: hit.worker, Lock: hit.lock, What: fault.name, Grace: int64(fault.grace)}
	if err != nil {
		e.Err = err.Error()
		if f.abort.Err() == nil && !errors.Is(err, errStuck) {
			r.addHarnessError(fmt.Errorf("%s: %w", fault.name, err))
		}
	}
	r.recorder.add(e)
	r.faults.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.injected == nil {
		r.injected = map[string]int{}
	}
	r.injected[fault.name]++
	if errors.Is(err, errStuck) {
		r.stuck = fmt.Errorf("%s: %w", fault.name, err)
	}
}
