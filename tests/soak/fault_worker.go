package main

import (
	"errors"
	"sync"
	"time"
)

const (
	workerStopped = "worker stopped"
	workerKilled  = "worker killed"
)

// workerFaults stop or kill a worker's process.
var workerFaults = []fault{
	{workerStopped, graceShort, func(f *injector) (scope, error) {
		w := f.pool.randomKillable(f.rng)
		if w == nil {
			return scope{}, errNoKillableWorker
		}
		d := time.Duration(float64(watchdogTimeout) * (0.2 + 1.3*f.rng.Float64()))
		return scope{worker: w.name}, w.pause(f.ctx, d)
	}},
	{workerKilled, graceShort, func(f *injector) (scope, error) {
		w := f.pool.randomKillable(f.rng)
		if w == nil {
			return scope{}, errNoKillableWorker
		}
		return scope{worker: w.name}, f.pool.replace(w)
	}},
}

const (
	waitersStopped = "waiters stopped"
	waitersKilled  = "waiters killed"
)

// waiterFaults hit up to three workers of the workload "queue" at the same time.
var waiterFaults = []fault{
	{waitersStopped, graceShort, func(f *injector) (scope, error) {
		d := f.between(500*time.Millisecond, 3500*time.Millisecond)
		return f.onKillableWorkers(waitersStopped, func(w *workerProcess) error { return w.pause(f.ctx, d) })
	}},
	{waitersKilled, graceShort, func(f *injector) (scope, error) {
		return f.onKillableWorkers(waitersKilled, f.pool.replace)
	}},
}

// onKillableWorkers injects a fault into one to three killable workers concurrently. It
// returns the scope of the first, and records the others itself.
func (f *injector) onKillableWorkers(what string, inject func(*workerProcess) error) (scope, error) {
	killable := f.pool.killable()
	if len(killable) == 0 {
		return scope{}, errNoKillableWorker
	}
	f.rng.Shuffle(len(killable), func(i, j int) { killable[i], killable[j] = killable[j], killable[i] })
	killable = killable[:1+f.rng.IntN(min(3, len(killable)))]
	start, errs := now(), make([]error, len(killable))
	var group sync.WaitGroup
	for i, w := range killable {
		group.Go(func() { errs[i] = inject(w) })
	}
	group.Wait()
	for _, w := range killable[1:] {
		f.recorder.add(event{Kind: kindFault, Call: start, Worker: w.name, What: what, Grace: int64(graceShort), Value: 1})
	}
	return scope{worker: killable[0].name}, errors.Join(errs...)
}
