package main

import (
	"testing"
	"time"
)

const ms = int64(time.Millisecond)

// The measured time is from 100 to 1100 ms, and only the two turns within it count. A
// caller that does not acquire in that time has a share of 0, and its wait so far (1050
// ms) is the tail wait.
func TestAStarvedCallerShowsInTheSummary(t *testing.T) {
	turns := []Turn{
		{Caller: 0, Requested: 1 * ms, Acquired: 2 * ms},        // during the warm-up
		{Caller: 0, Requested: 90 * ms, Acquired: 110 * ms},     // measured
		{Caller: 0, Requested: 200 * ms, Acquired: 210 * ms},    // measured
		{Caller: 0, Requested: 1200 * ms, Acquired: 9_000 * ms}, // after the end
	}
	for name, acquired := range map[string]int64{"never served": 0, "served after the end": 5_000 * ms} {
		got := summarize(append(turns, Turn{Caller: 1, Requested: 50 * ms, Acquired: acquired}), 2, span{100 * ms, 1100 * ms})
		if want := (outcome{acquisitions: 2, perSecond: 2, tailWait: 1050, leastShare: 0}); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

// The unluckiest of two callers has one of four acquisitions, which is half an even
// share.
func TestTheLeastShareIsAFractionOfAnEvenOne(t *testing.T) {
	turns := []Turn{{Caller: 0, Acquired: 1}, {Caller: 0, Acquired: 2}, {Caller: 0, Acquired: 3}, {Caller: 1, Acquired: 4}}
	if got := summarize(turns, 2, span{1, 5}).leastShare; got != 0.5 {
		t.Errorf("got %v, want 0.5", got)
	}
}

// The turns arrive grouped by caller. Within the span, the sections last 1, 1, 1 and 5
// ms, and the gaps between them 1, 2 and 9 ms.
func TestSectionsAndGapsAreThoseOfTheSpanInTimeOrder(t *testing.T) {
	turns := []Turn{
		{Caller: 0, Acquired: 1 * ms, Released: 9 * ms}, // during the warm-up
		{Caller: 0, Acquired: 20 * ms, Released: 21 * ms},
		{Caller: 0, Acquired: 25 * ms, Released: 26 * ms},
		{Caller: 0, Requested: 27 * ms}, // still waiting
		{Caller: 1, Acquired: 22 * ms, Released: 23 * ms},
		{Caller: 1, Acquired: 35 * ms, Released: 40 * ms},
	}
	measured := span{10 * ms, 50 * ms}
	if section, gap := meanSection(turns, measured), medianGap(turns, measured); section != 2000 || gap != 2000 {
		t.Errorf("got a section of %v us and a gap of %v us, want 2000 for both", section, gap)
	}
}

// Of 34 turns, an even share is two. The outsider has four, in a single run.
func TestAnOutsidersConsecutiveTurnsCountOnceInItsSecondFigure(t *testing.T) {
	turns := make([]Turn, 2*(insiders+1))
	for i := range turns {
		turns[i].Acquired = int64(i + 1)
		if 10 <= i && i < 14 {
			turns[i].Caller = insiders
		}
	}
	if got := (outsider{}).readings(turns, span{1, 100}); got[0].value != 2 || got[1].value != 0.5 {
		t.Errorf("got %v, want 2 and 0.5 even shares", got[:2])
	}
}

// checkExclusion accepts overlapping turns only if the lock type admits them together.
func TestOverlappingTurnsBeyondALocksCapacityAreAnError(t *testing.T) {
	together := func(callers ...int) (turns []Turn) {
		for _, caller := range callers {
			turns = append(turns, Turn{Caller: caller, Acquired: 10, Released: 20})
		}
		return turns
	}
	for _, c := range []struct {
		name, typ string
		turns     []Turn
		ok        bool
	}{
		{"two holders", "lock", together(1, 2), false},
		{"consecutive holders", "lock", append(together(1), Turn{Acquired: 20, Released: 30}), true},
		{"different names", "lock", append(together(1), Turn{Name: 1, Acquired: 10, Released: 20}), true},
		{"readers", "mixed", together(1, 2, 3), true},
		{"a writer and a reader", "mixed", together(0, 1), false},
		{"all permits", "semaphore", together(1, 2, 3), true},
		{"too many permits", "semaphore", together(1, 2, 3, 4), false},
	} {
		if err := checkExclusion(c.turns, lockTypeNamed(c.typ), 100); (err == nil) != c.ok {
			t.Errorf("%s: got error %v, want success: %v", c.name, err, c.ok)
		}
	}
}
