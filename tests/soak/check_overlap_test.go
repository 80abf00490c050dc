package main

import "testing"

func TestOverlappingHoldsAreReported(t *testing.T) {
	var h testHistory
	h.hold("x", 1, 2, 20, 21)
	h.hold("y", 10, 11, 15, 16)
	h.want(t, checkOverlap, checkLinear)
}

func TestAWriterThatOverlapsAReaderIsReported(t *testing.T) {
	for _, first := range []bool{true, false} {
		var h testHistory
		h.rwHold(first, "x", "", 1, 2, 20, 21)
		h.rwHold(!first, "y", "", 10, 11, 15, 16)
		h.want(t, checkOverlap, checkLinear)
	}
}

// A writer also holds the read lock from 11 to 41 ms. Another reader is a violation while
// the write hold lasts, and another writer while the read hold lasts. Each is accepted
// afterwards.
func TestAReadUnderAWriteHoldExcludesOthersAsUsual(t *testing.T) {
	for _, c := range []struct {
		name       string
		unlock     int64 // of the write hold
		otherReads bool
		otherCall  int64
		checks     []string
	}{
		{"the write has ended, and another caller reads", 20, true, 25, nil},
		{"the write has ended, and another caller writes", 20, false, 25, []string{checkOverlap, checkLinear}},
		{"both are held, and another caller reads", 30, true, 25, []string{checkOverlap, checkLinear}},
		{"the read has ended, and another caller reads", 60, true, 50, []string{checkOverlap, checkLinear}},
		{"both have ended, and another caller writes", 20, false, 45, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			var h testHistory
			h.write("w", 1, 2, c.unlock-1, c.unlock)
			h.read("r", "w", 10, 11, 40, 41)
			h.rwHold(c.otherReads, "x", "", c.otherCall, c.otherCall+1, c.otherCall+2, c.otherCall+3)
			h.want(t, c.checks...)
		})
	}
}

// x and y each hold one of three permits. It is a violation if z acquires two before x
// has released its permit, but not afterwards.
func TestHoldingMorePermitsThanExistIsReported(t *testing.T) {
	for _, row := range []struct {
		got    int64 // when z acquires two permits; x releases at 20
		checks []string
	}{{15, []string{checkOverlap}}, {21, nil}} {
		var h testHistory
		h.permitHold("x", 1, 1, 2, 20)
		h.permitHold("y", 1, 1, 3, 30)
		h.permitHold("z", 2, 1, row.got, 40)
		h.want(t, row.checks...)
	}
}

func TestADataLossExcusesNoOverlapInAFailoverRound(t *testing.T) {
	var h testHistory
	h.hold("x", 1, 2, 20, 21)
	h.events = append(h.events, event{Kind: kindFault, What: flushed, Call: 5 * ms, Time: 6 * ms})
	h.hold("y", 10, 11, 15, 16)
	h.wantIn(t, sentinelFailoverRound, checkOverlap)
}

// Holders also enter themselves in a register, which is a check independent of the
// recorded times. y finds x still in it, which is a violation unless y knew that its own
// hold was lost.
func TestARegisterConflictIsReportedUnlessTheHoldWasLost(t *testing.T) {
	var h testHistory
	h.hold("x", 1, 2, 20, 21)
	h.hold("y", 30, 31, 35, 36)
	h.events = append(h.events, event{Kind: kindConflict, Lock: "a", Hold: "y", What: "x", Call: 32 * ms, Time: 33 * ms})
	h.want(t, checkRegister)
	for i := range h.events {
		if h.events[i].Kind == kindConflict {
			h.events[i].Err = "lost" // the entering holder knew of its loss
		}
	}
	h.want(t)
}
