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
	if w.spend("a", 2, turnsPerCall) {
		t.Error("got more turns than one rival can earn, want the call to collect")
	}
	spent := 0
	for spent < 100 && w.spend("a", 2, 1) {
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
