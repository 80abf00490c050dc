package main

import "time"

// findShortMinHolds reports locks that were acquired again before the previous hold's
// minimum hold time had passed.
func (a *analysis) findShortMinHolds() {
	for _, lock := range a.locksOf("tick:") {
		var last *holdRecord
		for _, h := range a.holdsOf(lock) {
			if last != nil && h.Time < last.Call+last.minHold {
				a.violate(checkMinHold, lock, h.Time, "%s acquired the lock %v after %s, whose minimum hold time was %v",
					h.Hold, time.Duration(h.Time-last.Time), last.Hold, time.Duration(last.minHold))
			}
			last = h
			a.stats.CronRuns++
		}
	}
}
