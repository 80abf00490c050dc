package main

import "testing"

func TestTheSuccessRateCountsEveryCallThatWasDue(t *testing.T) {
	arrivals := []arrival{{At: 9}, {At: 10}, {At: 11}, {At: 12}, {At: 19}, {At: 20}}
	// In the period, one call succeeds after its end, one fails and two never begin.
	turns := []Turn{{Released: 11}, {Released: 25}, {}}
	if got, want := successRate(arrivals, turns, 10, 20), 25.0; got != want {
		t.Errorf("got %v%%, want %v%%", got, want)
	}
}
