package main

import "testing"

// A call for all members counts once, and only if it began in the span. A timeout counts
// as a wait, or timeouts would improve the figures.
func TestBusyFiguresCountEachCallOnceAndIncludeTimeouts(t *testing.T) {
	turns := []Turn{
		{Requested: 1 * ms, Acquired: 20 * ms}, // during the warm-up
		{Requested: 30 * ms, Acquired: 40 * ms},
		{Requested: 30 * ms, Acquired: 40 * ms, Name: 1},
		{Requested: 50 * ms, Acquired: 70 * ms},
		{Requested: 50 * ms, Acquired: 51 * ms, Caller: 1},
		{Requested: 90 * ms, Released: 1590 * ms}, // times out after the span
	}
	got := busyLoads[0].readings(turns, span{10 * ms, 100 * ms})
	for i, want := range []float64{3, 1, 20, 1500} {
		if got[i].value != want {
			t.Errorf("%s: got %v, want %v", got[i].figure.Name, got[i].value, want)
		}
	}
}
