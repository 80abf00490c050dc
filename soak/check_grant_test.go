package main

import "testing"

// newGrantHistory returns a history in which the owner w1 joins the queue at 5 ms, and the
// holder's release grants it the lock at 500 ms.
func newGrantHistory() *testHistory {
	h := new(testHistory)
	h.hold("first", 1, 2, 499, 500)
	release := &h.events[len(h.events)-1]
	release.MayGrant, release.Reply = true, []int64{1, 0, 1}
	h.queued(5, head, 0, 900)
	h.events[len(h.events)-1].Entry = "1/07/w1"
	return h
}

// acceptGrant adds a hold of w1 without operations, which is trusted from 502 ms until end.
func (h *testHistory) acceptGrant(end int64, err string) {
	h.events = append(h.events,
		event{Kind: kindAcquired, Lock: "a", Owner: "w1", Hold: "w1", Worker: "w1", Call: 4 * ms,
			Time: 502 * ms, Lease: 3 * second},
		event{Kind: kindUnlocked, Lock: "a", Owner: "w1", Hold: "w1", Worker: "w1", Call: end * ms,
			Time: end * ms, TrustedUntil: end * ms, Err: err})
}

func TestAGrantsWindowIsItsLeaseFromTheFirstAttempt(t *testing.T) {
	const windowEnd = 5 + 1400 - 14
	for _, c := range []struct {
		end  int64
		err  string
		want []string
	}{
		{windowEnd, "", nil},
		{windowEnd + 1, "", []string{checkWindow}},
		{windowEnd, "lost", nil},
		{windowEnd - 100, "lost", []string{checkLoss}},
	} {
		h := newGrantHistory()
		h.acceptGrant(c.end, c.err)
		h.want(t, c.want...)
	}
}

func TestAnUnclaimedGrantExplainsRejectionsUntilItExpires(t *testing.T) {
	for at, want := range map[int64][]string{1900: nil, 1910: {checkLinear}} {
		h := newGrantHistory()
		h.events = append(h.events, onEntry("w2", verbLeave, 600, queueStatus{}, 1, 0))
		h.op("acquire", "other", at, at+1, 0, 1)
		h.want(t, want...)
	}
}

func TestOnlyAGrantToAnAbsentWaiterExplainsAStallOfTwoSeconds(t *testing.T) {
	stopped := []event{{Kind: kindFault, What: waitersStopped, Worker: "w1", Call: 100 * ms, Time: 5 * second}}
	for _, c := range []struct {
		faults []event
		until  int64 // when another caller stops waiting
		want   []string
	}{
		{stopped, 1900, nil},
		{stopped, 2800, []string{checkStall}},
		{nil, 1900, []string{checkStall}},
	} {
		h := newGrantHistory()
		h.events = append(h.events, event{Kind: kindAcquireFailed, Lock: "a", Worker: "w2", Call: 10 * ms, Time: c.until * ms})
		h.events = append(h.events, c.faults...)
		h.events = append(h.events, event{Kind: kindStop, Time: 6 * second})
		h.want(t, c.want...)
	}
}

func TestAHandoffRoundNeedsDirectHandoffsOfBothLockTypes(t *testing.T) {
	h := newGrantHistory()
	h.acceptGrant(600, "")
	a := analyze(handoffRound("test", "standalone"), h.events)
	for writes := range 2 {
		a.stats.DirectHandoffs["write"] = writes
		rep := newReport(0)
		rep.add(a)
		if got, want := len(rep.Invalid), 1-writes; got != want {
			t.Errorf("with %v: got %d reasons for an invalid run, want %d", a.stats.DirectHandoffs, got, want)
		}
	}
}

// A caller gives up while the reply to its first attempt is delayed, and the release of its
// owner finds a grant. Only an attempt that was sent before that release can explain it.
func TestAnAttemptInFlightExplainsTheReleaseOfAGrant(t *testing.T) {
	for sentAt, want := range map[int64][]string{5: nil, 650: {checkLinear}} {
		h := newGrantHistory()
		attempt := &h.events[len(h.events)-1]
		attempt.Call, attempt.Time, attempt.Reply = sentAt*ms, 700*ms, []int64{0, 0}
		h.op("release", "w1", 600, 601, 1, 0)
		h.want(t, want...)
	}
}

// An attempt is held back while its owner holds and releases the lock. It then recreates
// the entry, which gets a grant that the client releases. An attempt that was answered
// before the first release was sent cannot explain that.
func TestALateAttemptExplainsAGrantAfterItsOwnersRelease(t *testing.T) {
	for _, firstHold := range []string{"grant", "duplicate attempt"} {
		for answeredAt, want := range map[int64][]string{700: nil, 590: {checkLinear}} {
			h := newGrantHistory()
			late := h.events[len(h.events)-1]
			late.Call, late.Time = 400*ms, answeredAt*ms
			h.events = append(h.events, late)
			if firstHold == "duplicate attempt" {
				h.op("acquire", "w1", 501, 502, 1, 1)
			}
			h.op("release", "w1", 600, 601, 1, 0)
			h.hold("other", 610, 611, 704, 705)
			h.op("release", "w1", 706, 707, 1, 0)
			h.want(t, want...)
		}
	}
}
