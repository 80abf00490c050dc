package main

import (
	"math"
	"testing"
	"time"
)

// A limiter that grants its whole rate every 1.25 intervals uses 80% of its allowance,
// however many of its bursts fall into the window.
func TestAllowanceUsedDoesNotDependOnTheWindow(t *testing.T) {
	load := limiterLoad{Rate: 10, Interval: time.Second, WarmUp: 2 * time.Second}
	var times []time.Duration
	for i := range 100 {
		times = append(times, time.Duration(i%10)*1250*time.Millisecond)
	}
	for window, want := range map[time.Duration]int{4 * time.Second: 30, 4500 * time.Millisecond: 40} {
		load.Window = window
		if grants, share := allowanceUsed(load, times); grants != want || math.Abs(share-0.8) > 1e-9 {
			t.Errorf("window of %v: got %d grants and a share of %v, want %d and 0.8", window, grants, share, want)
		}
	}
}
