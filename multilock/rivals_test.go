package multilock

import "testing"

func TestSpareTurnsAreLimitedAndEndWithTheLastCall(t *testing.T) {
	var w waitingCalls
	w.add("a", 3)
	w.add("a", 2)
	for range 100 {
		w.add("a", 2)
		w.remove("a", 2, turnsPerCall)
	}
	spent := 0
	for spent < 100 && w.spend("a") {
		spent++
	}
	if spent != 2*turnsPerCall {
		t.Errorf("got %d spare turns, want %d", spent, 2*turnsPerCall)
	}
	w.remove("a", 3, turnsPerCall)
	if w.remove("a", 2, turnsPerCall); w.byKey != nil {
		t.Errorf("got %v after the last call, want nil", w.byKey)
	}
}

func TestRivalsHaveASimilarSize(t *testing.T) {
	var w waitingCalls
	for _, size := range []int{9, 2, 4, 8, 3} {
		w.add("a", size)
	}
	if got := w.rivals("a", 4); got != 2 {
		t.Errorf("got %d rivals, want the calls with 3 and 8 members", got)
	}
}
