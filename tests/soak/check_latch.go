package main

// findEarlyLatches reports latches that opened before all of their tasks had started.
// findStalls reports those that opened late.
func (a *analysis) findEarlyLatches() {
	for _, e := range a.events {
		if e.Kind != kindLatchOpened || e.Err != "" {
			continue
		}
		a.stats.Latches++
		if e.Value < tasksPerLatch {
			a.violate(checkLatch, e.Lock, e.Time, "opened after %d of %d tasks", e.Value, tasksPerLatch)
		}
	}
}

// lastCountDown returns when a latch was counted down to zero, or endOfTime.
func (a *analysis) lastCountDown(latch string) int64 {
	if a.countDowns == nil {
		a.countDowns = map[string][]int64{}
		for _, e := range a.events { // in order of their ends
			if e.Kind == kindCountDown {
				a.countDowns[e.Lock] = append(a.countDowns[e.Lock], e.Time)
			}
		}
	}
	if counts := a.countDowns[latch]; len(counts) == tasksPerLatch {
		return counts[tasksPerLatch-1]
	}
	return endOfTime
}
