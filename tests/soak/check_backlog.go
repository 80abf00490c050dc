package main

import "strings"

// The limits of a pause in a backlog, which advisory.Bound explains. A busy machine causes
// backlogs without any injected fault.
const (
	backlogNames  = 8
	backlogMemory = 3600 * ms // how long a slow refusal counts at most
	ignoredDelay  = 10 * ms
	pausePerDelay = 32
	longestPause  = 5 * second
)

// A workerLock identifies the waiters of one worker for one lock.
type workerLock struct{ worker, lock string }

// backlogPauses returns the times in which waiters may have paused. That requires a slow
// refusal without a queue entry, and recent slow refusals of many locks by the same worker.
func (a *analysis) backlogPauses() map[workerLock][]span {
	pauses := map[workerLock][]span{}
	refusedAt := map[workerLock]int64{}
	for _, op := range a.events {
		excess := op.Time - op.Call - ignoredDelay
		refused := op.Kind == kindOp && strings.HasSuffix(op.Verb, ".acquire") && !op.mayHaveAcquired()
		if !refused || excess <= 0 || strings.HasPrefix(op.Lock, "fair") {
			continue
		}
		waiters := workerLock{op.Worker, op.Lock}
		refusedAt[waiters] = op.Time
		names := 0
		for other, at := range refusedAt {
			if op.Time-at > backlogMemory {
				delete(refusedAt, other)
			} else if other.worker == op.Worker {
				names++
			}
		}
		if names >= backlogNames && op.Position <= 0 {
			pauses[waiters] = append(pauses[waiters], span{op.Time, op.Time + min(pausePerDelay*excess, longestPause)})
		}
	}
	return pauses
}
