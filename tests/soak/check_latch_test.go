package main

import "testing"

// A wait that returns 10 ms after the last count-down is accepted. One that returns 400
// ms after it is a stall, and one that returns with a count-down missing violates the
// latch check.
func TestALatchThatOpensEarlyOrLateIsReported(t *testing.T) {
	for _, row := range []struct {
		opened, counted int64
		checks          []string
	}{
		{210, tasksPerLatch, nil},
		{600, tasksPerLatch, []string{checkStall}}, // the last count-down was at 200
		{210, tasksPerLatch - 1, []string{checkLatch}},
	} {
		h := testHistory{events: []event{{Kind: kindLatchOpened, Lock: "latch:x", Worker: "w0",
			Call: 1 * ms, Time: row.opened * ms, Value: row.counted}}}
		for i := range row.counted {
			h.events = append(h.events, event{Kind: kindCountDown, Lock: "latch:x", Worker: "w1",
				Call: 99 * ms, Time: (100 + 50*i) * ms})
		}
		h.want(t, row.checks...)
	}
}
