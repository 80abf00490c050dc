package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	busyWork, busySpread = 20 * time.Millisecond, 10 * time.Millisecond
	busyPause            = 200 * time.Millisecond // between two calls for all members, on average

	transferClients = 16
)

var (
	busyLoads     = []busyLoad{{2, 100, false}, {2, 100, true}, {20, 30, false}, {100, 10, false}}
	transferLoads = []transferLoad{{2, 4}, {2, 10}, {5, 50}}
)

func groupWorkloads() (all []workload) {
	fits := func(p peer) bool { return holdfastOrRedisson(p) || isNested(p) }
	for _, l := range busyLoads {
		all = append(all, workload{name: fmt.Sprintf("busy/%s/%d", l.typ().name, l.members), rounds: everyRound, fits: fits, run: l.run})
	}
	for _, l := range transferLoads {
		all = append(all, workload{name: fmt.Sprintf("transfer/%dof%d", l.size, l.accounts), rounds: everyRound, fits: fits, run: l.run})
	}
	return all
}

// In a busyLoad, caller 0 locks all members while the others lock one each.
type busyLoad struct {
	members int
	percent int // of the time for which the others hold a member
	fair    bool
}

func (l busyLoad) typ() lockType {
	if l.fair {
		return lockTypeNamed("fair")
	}
	return plainLock
}

func (l busyLoad) figure(name, unit string, better direction) figure {
	return figure{fmt.Sprintf("multi lock of %s, each %d%% busy: %s", count(l.members, l.typ().title), l.percent, name), unit, better}
}

func (l busyLoad) callers(wait time.Duration) []groupCaller {
	callers := []groupCaller{{Names: l.members, Size: l.members, Fair: l.fair, Wait: wait, Pause: busyPause, Work: busyWork, Spread: busySpread}}
	pause := busyWork * time.Duration(100-l.percent) / time.Duration(l.percent)
	for member := range l.members {
		c := groupCaller{Client: 1, First: member, Names: 1, Size: 1, Fair: l.fair, Pause: pause, Work: busyWork, Spread: busySpread}
		callers = append(callers, c)
		if pause == 0 { // a second caller is always waiting
			c.Client++
			callers = append(callers, c)
		}
	}
	return callers
}

func (l busyLoad) run(ctx context.Context, b *bench, p peer) ([]reading, error) {
	// The callers run for one more wait, so that the last call of the window can finish.
	wait := b.settings.BusyWait
	turns, measured, err := b.runGroupCallers(ctx, p, l.members, l.callers(wait), 6*b.settings.Window+wait)
	if turns == nil {
		return nil, err
	}
	measured.to -= int64(wait)
	return l.readings(turns, measured), err
}

// readings evaluates the calls for all members that began in the span.
func (l busyLoad) readings(turns []Turn, measured span) []reading {
	var waits []time.Duration
	var timeouts float64
	for _, t := range turns {
		if t.Caller == 0 && t.Name == 0 && measured.contains(t.Requested) {
			waits = append(waits, time.Duration(cmp.Or(t.Acquired, t.Released)-t.Requested))
			if t.Acquired == 0 {
				timeouts++
			}
		}
	}
	readings := []reading{{l.figure("calls", "calls", ""), float64(len(waits))}, {l.figure("timeouts", "calls", lower), timeouts}}
	if len(waits) == 0 {
		return readings
	}
	slices.Sort(waits)
	return append(readings,
		reading{l.figure("median wait", "ms", lower), quantile(waits, 0.5)},
		reading{l.figure("longest wait", "ms", lower), quantile(waits, 1)})
}

// In a transferLoad, every caller locks size random accounts.
type transferLoad struct{ size, accounts int }

func (l transferLoad) throughput() figure {
	return figure{fmt.Sprintf("transfers among %d of %d accounts, %d clients", l.size, l.accounts, transferClients), "transfers/s", higher}
}

func (l transferLoad) run(ctx context.Context, b *bench, p peer) ([]reading, error) {
	callers := make([]groupCaller, transferClients)
	for i := range callers {
		callers[i] = groupCaller{Client: i, Names: l.accounts, Size: l.size, Work: slowSection}
	}
	turns, measured, err := b.runGroupCallers(ctx, p, l.accounts, callers, 3*b.settings.Window)
	if turns == nil {
		return nil, err
	}
	return []reading{{l.throughput(), summarize(turns, len(callers), measured).perSecond / float64(l.size)}}, err
}
