package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast/bench/internal/worker"
)

// insiders is the number of holdfast clients that an outsider contends with. It is also
// the outsider's number as a caller.
const insiders = 16

// An outsider is one caller in another process that contends with ordinary clients.
type outsider struct {
	name, title string
	fits        func(peer) bool // accepts the outsider's library
	caller      worker.Outsider // unless that is Redisson
}

var outsiders = []outsider{
	{"lock", "plain lock", isSubject, worker.Outsider{}},
	{"polling", "polling waiter", isSubject, worker.Outsider{Poll: contendedPoll}},
	{"multi", "multi lock", isSubject, worker.Outsider{Multi: true}},
	{"redisson", "Redisson", func(p peer) bool { return isRedisson(p) && hasRedisson() }, worker.Outsider{}},
}

func outsiderWorkloads() (all []workload) {
	for _, o := range outsiders {
		all = append(all, workload{name: "outsider/" + o.name, rounds: everyRound, fits: o.fits, run: o.run, withSubject: true})
	}
	return all
}

// readings evaluates the turns of all callers.
func (o outsider) readings(turns []Turn, measured span) []reading {
	all := summarize(turns, insiders+1, measured)
	var own, takeovers float64
	turns = acquiredIn(turns, measured)
	for i, t := range turns {
		if t.Caller == insiders {
			own++
			if i == 0 || turns[i-1].Caller != insiders {
				takeovers++
			}
		}
	}
	evenShare := float64(max(1, all.acquisitions)) / (insiders + 1)
	title := fmt.Sprintf("outsider (%s) and %d clients: ", o.title, insiders)
	return []reading{
		{figure{title + "its turns", "even shares", ""}, own / evenShare},
		{figure{title + "its turns after another caller's", "even shares", ""}, takeovers / evenShare},
		{figure{title + "total throughput", "sections/s", higher}, all.perSecond},
	}
}

func (o outsider) run(ctx context.Context, b *bench, p peer) ([]reading, error) {
	outside, err := o.open(ctx, b, p)
	if err != nil {
		return nil, err
	}
	inside, err := openLocalFleet(ctx, FleetArgs{Peer: subject, Addr: b.redis.Addr(), Type: plainLock.name, Clients: insiders, CallersEach: 1, Names: 1, Work: criticalSection})
	if err != nil {
		_, closeErr := outside.stop()
		return nil, errors.Join(err, closeErr)
	}
	callers := mixedFleet{inside, outside}
	measured, _, _, err := observe(callers, b.redis.Addr(), b.settings.OutsiderWarmUp, b.settings.OutsiderWindow)
	turns, failures := callers.stop()
	if err := errors.Join(err, checkExclusion(turns, plainLock, measured.to)); err != nil {
		return nil, errors.Join(err, failures)
	}
	return o.readings(turns, measured), failures
}

func (o outsider) open(ctx context.Context, b *bench, p peer) (fleet, error) {
	if isRedisson(p) {
		return b.openJVMFleet(ctx, FleetArgs{Addr: b.redis.Addr(), Clients: 1, CallersEach: 1, Names: 1, Work: criticalSection})
	}
	o.caller.Name, o.caller.Work = contendedName(0), criticalSection
	c, err := b.startWorker(ctx, p, b.redis.Addr())
	return workerFleet{c, o.caller}, err
}

// A mixedFleet combines the ordinary clients with the outsider.
type mixedFleet struct{ inside, outside fleet }

func (f mixedFleet) start() error { return errors.Join(f.inside.start(), f.outside.start()) }

func (f mixedFleet) stop() ([]Turn, error) {
	turns, first := f.inside.stop()
	own, second := f.outside.stop()
	for _, t := range own {
		t.Caller = insiders
		turns = append(turns, t)
	}
	return turns, errors.Join(first, second)
}

// A workerFleet is one caller of package worker, in a child process.
type workerFleet struct {
	child  *child
	caller worker.Outsider
}

func (f workerFleet) start() error { return f.child.call("StartOutsider", f.caller, &struct{}{}) }

func (f workerFleet) stop() (turns []Turn, _ error) {
	defer f.child.stop()
	err := f.child.call("StopOutsider", struct{}{}, &turns)
	return turns, err
}
