package main

import "strings"

// The limits of a backlog, which advisory.Bound explains. A busy machine causes backlogs
// without any injected fault.
const (
	backlogNames  = 8
	backlogMemory = 3 * second // how long a slow refusal counts
	ignoredDelay  = 10 * ms
	longestDelay  = 5 * second // from a refusal to the next attempt
)

// A workerLock identifies the waiters of one worker for one lock.
type workerLock struct{ worker, lock string }

// backlogDelays returns the times in which waiters may have waited for the window of a backlog.
// That requires a refusal without a queue entry, and recent slow refusals of many locks by the
// same worker.
func (a *analysis) backlogDelays() map[workerLock][]span {
	delays := map[workerLock][]span{}
	slowAt := map[workerLock]int64{}
	for _, op := range a.events {
		refused := op.Kind == kindOp && strings.HasSuffix(op.Verb, ".acquire") && !op.mayHaveAcquired()
		if !refused || strings.HasPrefix(op.Lock, "fair") {
			continue
		}
		waiters := workerLock{op.Worker, op.Lock}
		if op.Time-op.Call > ignoredDelay {
			slowAt[waiters] = op.Time
		}
		names := 0
		for other, at := range slowAt {
			if op.Time-at > backlogMemory {
				delete(slowAt, other)
			} else if other.worker == op.Worker {
				names++
			}
		}
		if names >= backlogNames && op.Position <= 0 {
			delays[waiters] = append(delays[waiters], span{op.Time, op.Time + longestDelay})
		}
	}
	return delays
}
