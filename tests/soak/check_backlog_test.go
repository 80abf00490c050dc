package main

import (
	"fmt"
	"slices"
	"testing"
)

// Lock "a" is free for a second after its refusal, which is the last of several.
func TestOnlyABacklogExplainsADelayedAttempt(t *testing.T) {
	const refusedAt, acquiredAt = 5000, 6000
	for name, c := range map[string]struct {
		change  func(last, other *event)
		stalled bool
	}{
		"a backlog":         {func(_, _ *event) {}, false},
		"a prompt reply":    {func(last, _ *event) { last.Call = last.Time - 5*ms }, true},
		"a queue entry":     {func(last, _ *event) { last.Position = 1 }, true},
		"too few names":     {func(_, other *event) { other.Lock = "a" }, true},
		"a fair lock":       {func(_, other *event) { other.Lock = "fair:0" }, true},
		"another worker":    {func(_, other *event) { other.Worker = "w1" }, true},
		"one quick refusal": {func(_, other *event) { other.Call = other.Time - ms }, true},
		"one old refusal":   {func(_, other *event) { other.Call, other.Time = ms, 51*ms }, true},
	} {
		t.Run(name, func(t *testing.T) {
			var h testHistory
			for i := range backlogNames - 1 {
				h.op("acquire", fmt.Sprint("other", i), refusedAt-51, refusedAt-1, 0, 900)
				h.events[i].Lock = fmt.Sprint("other:", i)
			}
			h.op("acquire", "x", refusedAt-50, refusedAt, 0, 900)
			c.change(&h.events[backlogNames-1], &h.events[0])
			h.hold("x", refusedAt-50, acquiredAt, acquiredAt, acquiredAt+1)
			h.sortByTime()

			stalled := slices.ContainsFunc(analyze(round{}, h.events).violations, func(v violation) bool { return v.Check == checkStall })
			if stalled != c.stalled {
				t.Errorf("stall reported: got %v, want %v", stalled, c.stalled)
			}
		})
	}
}
