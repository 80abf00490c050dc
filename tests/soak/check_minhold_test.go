package main

import "testing"

// x calls Lock at 1 ms with a minimum hold time of 300 ms, and unlocks early. It is a
// violation if y acquires the lock at 250 ms, but not at 301 ms.
func TestAnAcquireWithinTheMinimumHoldTimeIsReported(t *testing.T) {
	for _, row := range []struct {
		got    int64
		checks []string
	}{{250, []string{checkMinHold}}, {301, nil}} {
		var h testHistory
		kept := event{Kind: kindMinHold, Value: 300 * ms}
		h.holdOf("tick:0", "x", 1, 2, 5, kept)
		h.holdOf("tick:0", "y", 10, row.got, row.got+1, kept)
		h.want(t, row.checks...)
	}
}
