package advisory

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestABacklogNeedsRecentDelaysAtManyLocks(t *testing.T) {
	for name, test := range map[string]struct {
		locks      int
		delay, gap time.Duration
		want       bool
	}{
		"many locks":     {BacklogNames, time.Second, 0, true},
		"few locks":      {BacklogNames - 1, time.Second, 0, false},
		"prompt replies": {100, MinDelay, 0, false},
		"rare delays":    {100, time.Second, time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var b Bound
			for i := range 100 {
				time.Sleep(test.gap)
				b.RecordRefusal(fmt.Sprint(i%test.locks), test.delay)
			}
			if got := b.HasBacklog(); got != test.want {
				t.Errorf("%s: got a backlog: %t, want %t", name, got, test.want)
			}
			time.Sleep(refusalCountsFor)
			if b.HasBacklog() {
				t.Errorf("%s: got a lasting backlog, want it to end", name)
			}
		})
	}
}

func TestEachServerHasItsOwnWindow(t *testing.T) {
	var b Bound
	for range windowSize {
		b.Window("slow") <- struct{}{}
	}
	if slow, other := len(b.Window("slow")), len(b.Window("other")); slow != windowSize || other != 0 {
		t.Errorf("got %d and %d attempts, want %d and 0", slow, other, windowSize)
	}
}

func TestIdleLosersLeaveTheSlotsOfNewStandbysFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Bound
		losers := make([]Standing, 2*maxSlots)
		for i := range losers {
			for range maxRaces + 1 {
				losers[i].RecordRelease()
			}
			b.Admit(&losers[i])
		}
		time.Sleep(time.Hour)
		if s := NewStanding(); !b.Admit(&s) {
			t.Error("got no slot, want one")
		}
	})
}

func TestAFreedSlotAdmitsAnotherStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Bound
		standbys := make([]Standing, maxSlots+1)
		for i := range standbys {
			standbys[i] = NewStanding()
			if got, want := b.Admit(&standbys[i]), i < maxSlots; got != want {
				t.Fatalf("standby %d: got %t, want %t", i, got, want)
			}
		}
		b.FreeSlot(&standbys[0])
		if !b.Admit(&standbys[maxSlots]) {
			t.Error("got no slot, want the one that was freed")
		}
	})
}

func TestOnlyNewHeadsAndRepeatedLosersAreActive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStanding()
		want := func(when string, active bool) {
			if got := s.IsActive(); got != active {
				t.Errorf("%s: got %t, want %t", when, got, active)
			}
		}
		want("new", true)
		time.Sleep(RestInterval)
		want("idle", false)
		s.RecordRelease()
		want("after a takeover", false)
		s.RecordRelease()
		want("after another release", true)
	})
}

func TestAStandbyThatKeepsLosingGetsASlotHoweverLongTheHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Bound
		for range maxSlots {
			other := NewStanding()
			b.Admit(&other)
		}
		s := NewStanding()
		for lost := range maxRaces + 2 {
			s.RecordRelease()
			time.Sleep(time.Hour)
			if got, want := b.Admit(&s), lost >= maxRaces; got != want {
				t.Errorf("release %d: got %t, want %t", lost+1, got, want)
			}
		}
	})
}
