package main

import "testing"

func TestTheFullNameOfARoundSelectsItsCycle(t *testing.T) {
	for _, c := range []struct {
		only  string
		cycle int
		ok    bool
	}{{"04-held", 4, true}, {"00-queue", 0, true}, {"lossy-cluster", 0, false}, {"", 0, false}} {
		if cycle, ok := cycleIn(c.only); cycle != c.cycle || ok != c.ok {
			t.Errorf("%q: got %d and %v, want %d and %v", c.only, cycle, ok, c.cycle, c.ok)
		}
	}
}
