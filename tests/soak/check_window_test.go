package main

import "testing"

// The trust window, in which a holder may rely on its lease, counts from when the acquire
// was sent, not from its slow reply. A hold that is trusted after it is reported, and the
// slow reply is also a stall.
func TestAHoldTrustedBeyondItsWindowIsReported(t *testing.T) {
	var h testHistory
	h.hold("x", 1, 400, 1100, 1101) // sent at 1 with a lease of one second
	h.want(t, checkWindow, checkStall)
}

// A process may freeze between the library's last reading of the clock and the return of
// Lock. The hold then reports its loss immediately and is never trusted.
func TestAHoldThatExpiredBeforeLockReturnedIsAccepted(t *testing.T) {
	var h testHistory
	h.op("acquire", "x", 1, 2, 1, 1)
	h.events = append(h.events,
		event{Kind: kindFault, What: "worker stopped", Worker: "w0", Call: 3 * ms, Time: 1499 * ms, Grace: 10 * ms},
		event{Kind: kindAcquired, Lock: "a", Owner: "x", Hold: "x", Worker: "w0", Call: ms, Time: 1500 * ms, Lease: second},
		event{Kind: kindUnlocked, Lock: "a", Owner: "x", Hold: "x", Worker: "w0", Call: 1501 * ms,
			Time: 1501 * ms, Err: "lost"})
	h.want(t)
}

// A hold with a lease of one second reports a loss after 30 ms, and no fault explains it.
func TestALossWithinTheTrustWindowIsReported(t *testing.T) {
	var h testHistory
	h.hold("x", 1, 2, 20, 40)
	h.events = append(h.events, event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: 30 * ms})
	h.want(t, checkLoss)
}

// A new process sends a batch command by command, so an acquire may be sent long after its
// window began. That cannot have been before the call of Lock.
func TestTheWindowOfANewProcessMayBeginAtTheCall(t *testing.T) {
	for call, checks := range map[int64][]string{100: nil, 600: {checkLoss}} {
		var h testHistory
		h.hold("x", 700, 710, 720, 1200)
		h.events[1].Call = call * ms
		h.events = append(h.events, event{Kind: kindDeath, Worker: "w0", Time: ms},
			event{Kind: kindFault, What: "loading", Call: ms, Time: 700 * ms, Grace: 20 * ms},
			event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: 1100 * ms})
		h.sortByTime()
		h.want(t, checks...)
	}
}

// A loss at 1020 ms is a violation only if the renewal's reply arrived within the first
// window.
func TestARenewalConfirmedAfterTheWindowDoesNotExtendIt(t *testing.T) {
	for _, replied := range []int64{900, 1010} { // the window ends at 991
		var h testHistory
		h.hold("x", 1, 2, 20, 1050)
		h.op("renew", "x", 850, replied, 1, second/ms)
		h.sortByTime()
		h.events = append(h.events, event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: 1020 * ms})
		if replied < 991 {
			h.want(t, checkLoss)
		} else {
			h.want(t)
		}
	}
}

// The renewal's reply arrives at 310 ms, and the process is frozen until after the first
// window. The loss is a violation only if the process had time to act on the reply.
func TestARenewalThatAFreezeInterruptsDoesNotExtendTheWindow(t *testing.T) {
	for frozen, checks := range map[int64][]string{311: nil, 400: {checkLoss}} {
		var h testHistory
		h.hold("x", 1, 2, 20, 1050)
		h.op("renew", "x", 300, 310, 1, second/ms)
		h.sortByTime()
		h.events = append(h.events, event{Kind: kindFreeze, Call: frozen * ms, Time: 1019 * ms},
			event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: 1020 * ms})
		h.want(t, checks...)
	}
}

// The first reply to an acquire starts the window. A second acquire is a duplicate if it
// was sent before that reply, and otherwise extends the window. A loss at the end of the
// first window is a violation only in the second case.
func TestADuplicateAcquireDoesNotExtendTheWindow(t *testing.T) {
	for _, duplicate := range []int64{120, 155} { // sent before or after the first reply
		var h testHistory
		h.hold("x", 1, 150, 500, 1050)
		h.op("acquire", "x", duplicate, 160, 1, 1)
		h.sortByTime()
		h.events = append(h.events, event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: 992 * ms})
		if duplicate < 150 {
			h.want(t)
		} else {
			h.want(t, checkLoss)
		}
	}
}

// After a refusal, the next renewal starts a window of its own. After NOSCRIPT, the
// library resends the same renewal, whose window counts from the first send. Only in that
// case does the window end before the next renewal, which is reported.
func TestOnlyAResentRenewalKeepsItsFirstSendTime(t *testing.T) {
	for refusal, checks := range map[string][]string{
		"NOREPLICAS Not enough good replicas to write.": nil,
		"NOSCRIPT No matching script. Please use EVAL.": {checkWindow},
	} {
		var h testHistory
		h.hold("x", 1, 2, 20, 2600)
		h.op("renew", "x", 300, 310)
		refused := &h.events[len(h.events)-1]
		refused.Unknown, refused.Err = false, refusal
		h.op("renew", "x", 800, 810, 1, second/ms)
		h.op("renew", "x", 1500, 1510, 1, second/ms)
		h.sortByTime()
		h.events = append(h.events, event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: 2491 * ms})
		h.want(t, checks...)
	}
}

// The history cannot show whether the library saw a reply just before the end of the
// window in time, so a loss at the end of either window is accepted.
func TestARenewalAtTheEndOfTheWindowMayOrMayNotCount(t *testing.T) {
	for _, lost := range []int64{1842, 993} { // the end of the new window, or of the old one
		var h testHistory
		h.hold("x", 1, 2, 900, 1900) // the window ends at 991
		h.op("renew", "x", 850, 975, 1, second/ms)
		h.sortByTime()
		h.events = append(h.events, event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: lost * ms})
		h.want(t)
	}
}

// An untrusted reply is a success that the failover options did not confirm. A hold that
// relies on such a grant or renewal is reported. With a confirmed renewal, it is
// accepted.
func TestAnUntrustedReplyNeitherStartsNorExtendsAWindow(t *testing.T) {
	var granted testHistory
	granted.hold("x", 1, 2, 20, 21)
	granted.events[0].Untrusted = "recovery delay"
	granted.wantIn(t, sentinelFailoverRound, checkWindow)

	var renewed testHistory
	renewed.op("renew", "x", 500, 501, 1, 1000)
	renewed.hold("x", 1, 2, 1200, 1201)
	renewed.wantIn(t, sentinelFailoverRound)
	for i := range renewed.events {
		if e := &renewed.events[i]; e.Verb == "rlock.renew" {
			e.Untrusted = "WAIT: 0"
		}
	}
	renewed.wantIn(t, sentinelFailoverRound, checkWindow)
}
