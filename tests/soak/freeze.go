package main

import (
	"context"
	"sync"
	"time"
)

// A freeze is a time in which a process was not scheduled or a server replied late.
// Freezes are recorded so that the checks do not blame the library for a busy machine.

// freezeThreshold is the longest scheduling delay that is not recorded as a freeze.
const freezeThreshold = 25 * ms

// watchFreezes calls onFreeze for each interval in which this process was not scheduled.
func watchFreezes(onFreeze func(from, to int64), done <-chan struct{}) {
	const every = 10 * ms
	for last := now(); ; {
		select {
		case <-time.After(time.Duration(every)):
		case <-done:
			return
		}
		t := now()
		if t-last > every+freezeThreshold {
			onFreeze(last, t)
		}
		last = t
	}
}

// recordFreezes records when this process was not scheduled. Delays in those times are
// not the library's fault.
func (w *worker) recordFreezes() {
	watchFreezes(func(from, to int64) {
		w.recorder.add(event{Kind: kindFreeze, Call: from, Time: to, Worker: w.config.Name, What: "worker late"})
	}, nil)
}

// watchServers pings the servers directly, bypassing the links, and records a freeze for
// each late reply. Unless a fault causes it, the machine does.
func (r *runner) watchServers(ctx context.Context) {
	every := 15 * time.Millisecond
	if r.Failover {
		every *= 4 // they have up to nine servers
	}
	var group sync.WaitGroup
	for _, node := range r.deployment.nodes() {
		group.Go(func() {
			for ctx.Err() == nil {
				start := now()
				limit, cancel := context.WithTimeout(ctx, 2*time.Second)
				_ = node.Do(limit, "PING").Err()
				cancel()
				if end := now(); end-start > 25*ms {
					r.recorder.add(event{Kind: kindFreeze, Call: start, Time: end, What: "server late"})
				}
				select {
				case <-time.After(every):
				case <-ctx.Done():
				}
			}
		})
	}
	group.Wait()
}

// freezeSpan returns the time that an event of kindFreeze excuses.
func freezeSpan(e event) span { return span{e.Call, e.Time + 30*ms} }

// frozenIn returns for how long the machine was frozen during s.
func (a *analysis) frozenIn(s span) time.Duration {
	quiet := int64(0)
	for _, rest := range minus(s, a.freezes) {
		quiet += rest.to - rest.from
	}
	return time.Duration(s.to - s.from - quiet)
}
