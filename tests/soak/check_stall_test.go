package main

import (
	"testing"
	"time"
)

// A stall is a wait for a lock that is free, here from 21 to 500 ms. Only a fault of the
// servers, of the same lock or of the waiter's worker explains it.
func TestAStallIsReportedUnlessAFaultExplainsIt(t *testing.T) {
	stall := func() *testHistory {
		h := &testHistory{}
		h.hold("x", 1, 2, 20, 21)
		h.hold("y", 10, 500, 510, 511)
		return h
	}
	stall().want(t, checkStall)
	for _, row := range []struct {
		fault     event
		wantStall bool
	}{
		{event{What: "SIGSTOP"}, false},
		{event{What: "reset after", Lock: "a"}, false},
		{event{What: "reset after", Lock: "b"}, true},
		{event{What: "black hole", Worker: "w0"}, false},
		{event{What: "black hole", Worker: "w1"}, true},
	} {
		h := stall()
		row.fault.Kind, row.fault.Call, row.fault.Time, row.fault.Grace = kindFault, 20*ms, 30*ms, 400*ms
		h.events = append(h.events, row.fault)
		if row.wantStall {
			h.want(t, checkStall)
		} else {
			h.want(t)
		}
	}
}

func TestTheStartOfAWorkerExplainsOnlyAShortStallOfItsOwn(t *testing.T) {
	for _, c := range []struct {
		worker   string
		acquired int64
		checks   []string
	}{{"w0", 300, nil}, {"w1", 300, []string{checkStall}}, {"w0", 950, []string{checkStall}}} {
		var h testHistory
		h.events = append(h.events, event{Kind: kindStart, Time: ms, Worker: c.worker})
		h.hold("x", 2, c.acquired, c.acquired+1, c.acquired+2)
		h.want(t, c.checks...)
	}
}

// The proxy delays the reply to an acquire of lock "b" from 20 to 300 ms. That explains
// the same delay of an acquire of lock "a" only if both were in one pipeline.
func TestAFaultOfACommandExplainsAStallInItsPipeline(t *testing.T) {
	for _, c := range []struct {
		name, worker  string // of the acquire of "b"
		call, faultAt int64
		checks        []string
	}{
		{"same pipeline", "w0", 10, 20, nil},
		{"another pipeline", "w0", 11, 20, []string{checkStall}},
		{"another worker", "w1", 10, 20, []string{checkStall}},
		{"fault of an earlier command", "w0", 10, 5, []string{checkStall}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var h testHistory
			h.hold("x", 10, 300, 310, 311)
			h.events = append(h.events,
				event{Kind: kindOp, Verb: "rlock.acquire", Lock: "b", Owner: "y", Worker: c.worker,
					Call: c.call * ms, Time: 300 * ms, Lease: second, Reply: []int64{1, 1}},
				event{Kind: kindFault, What: "delay reply", Lock: "b", Owner: "y",
					Time: c.faultAt * ms, Grace: int64(graceShort)})
			h.want(t, c.checks...)
		})
	}
}

// A partitioned client cannot roll back its unanswered acquire, so other workers may have
// to wait until the partition ends. A wait that lasts well beyond that is reported.
func TestAPartitionedAcquirerExplainsAStallUntilItReconnects(t *testing.T) {
	for _, end := range []int64{450, 150} { // of the black hole
		var h testHistory
		h.hold("x", 1, 2, 20, 21)
		h.op("acquire", "lost", 22, 122)
		h.hold("y", 10, 500, 510, 511)
		h.events[len(h.events)-3].Worker, h.events[len(h.events)-2].Worker = "w1", "w1"
		h.events = append(h.events, event{Kind: kindFault, What: "black hole", Worker: "w0",
			Call: 20 * ms, Time: end * ms, Grace: 100 * ms})
		if end > 200 {
			h.want(t)
		} else {
			h.want(t, checkStall)
		}
	}
}

// A stopped worker cannot notice a half-open subscription, so that fault explains a stall
// for its whole grace period after the worker resumes. The same wait is reported if the
// worker was not stopped.
func TestASubscriptionTimeoutCountsFromWhenItsWorkerResumes(t *testing.T) {
	for _, stopped := range []bool{true, false} {
		var h testHistory
		h.hold("x", 1, 2, 20, 21)
		h.hold("y", 5990, 6000, 6010, 6011)
		h.events[len(h.events)-3].Call = 10 * ms // it has waited since then
		h.events = append(h.events, event{Kind: kindFault, What: "all subscriptions half-open",
			Call: 15 * ms, Time: 15 * ms, Grace: int64(graceSubscription)})
		if stopped {
			h.events = append(h.events, event{Kind: kindFault, What: "worker stopped", Worker: "w0",
				Call: 10 * ms, Time: 2500 * ms, Grace: 10 * ms})
			h.want(t)
		} else {
			h.want(t, checkStall)
		}
	}
}

// A reader may wait for active and waiting writers, and a writer for any holder.
func TestAReaderThatWaitsOnlyForReadersIsAStall(t *testing.T) {
	for _, c := range []struct {
		name                                  string
		waiterReads, holderReads, writerWaits bool
		checks                                []string
	}{
		{"a reader behind a writer", true, false, false, nil},
		{"a writer behind a reader", false, true, false, nil},
		{"a reader behind a reader", true, true, false, []string{checkStall}},
		{"a reader behind a waiting writer", true, true, true, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			var h testHistory
			h.rwHold(c.holderReads, "x", "", 1, 2, 500, 501)
			if c.writerWaits {
				h.write("w", 9, 503, 504, 505)
			}
			h.rwHold(c.waiterReads, "y", "", 10, 507, 508, 509)
			h.want(t, c.checks...)
		})
	}
}

// Any held permit may explain a wait, so the stall begins at the last release. A waiter
// that acquires 300 ms after it is reported, and one that acquires after 50 ms is not.
func TestAWaitForAnIdleSemaphoreIsAStall(t *testing.T) {
	for _, row := range []struct {
		got    int64
		checks []string
	}{{600, []string{checkStall}}, {350, nil}} {
		var h testHistory
		h.permitHold("x", 1, 1, 2, 300)
		h.permitHold("y", 3, 10, row.got, 700)
		for i := range h.events {
			h.events[i].Polls = false
		}
		h.want(t, row.checks...)
	}
}

// A wait of four seconds for a free lock is a stall, unless the worker has recorded a
// pause for the recovery delay.
func TestTheRecoveryDelayExplainsAStall(t *testing.T) {
	var h testHistory
	h.events = append(h.events, event{Kind: kindAcquired, Lock: "a", Hold: "x", Worker: "w0", Call: ms,
		Time: 4000 * ms, Lease: second})
	h.wantIn(t, sentinelFailoverRound, checkStall)
	h.events = append(h.events, event{Kind: kindPause, Worker: "w0", Call: ms, Time: 2 * ms, Value: 2 * second})
	h.wantIn(t, sentinelFailoverRound)
}

// A leader with a lease of one second is killed at 100 ms. A successor at 2900 ms is
// reported, and one at 2100 ms is not. The check applies only to a round whose only fault
// is killing workers.
func TestALateSuccessorOfAKilledLeaderIsReported(t *testing.T) {
	for _, row := range []struct {
		faults []string
		next   int64
		found  int
	}{{[]string{workerKilled}, 2900, 1}, {[]string{workerKilled}, 2100, 0}, {nil, 2900, 0}} {
		var h testHistory
		h.holdOf("lead:0", "x", 1, 2, 0)
		h.events = append(h.events, event{Kind: kindDeath, Worker: "w0", Time: 100 * ms})
		h.holdOf("lead:0", "y", row.next, row.next, row.next+1)
		found := analyze(round{Name: "test", Watchdog: 3 * time.Second, Faults: row.faults}, h.events).violations
		if len(found) != row.found {
			t.Errorf("successor at %d ms: got the violations %v, want %d", row.next, found, row.found)
		}
	}
}

// Readers hold the lock from 2 ms with leases of 1 s and 15 s, and the second unlocks at
// 500 ms. Only the expiry of the first explains that a writer waits for its next attempt.
func TestTheExpiryOfTheLastReaderExplainsOnePollOfAWriter(t *testing.T) {
	for _, c := range []struct {
		expires  bool
		acquired int64
		checks   []string
	}{{true, 3400, nil}, {true, 3800, []string{checkStall}}, {false, 3400, []string{checkStall}}} {
		var h testHistory
		h.rwHold(true, "long", "", 1, 2, 500, 500)
		for i := range h.events {
			h.events[i].Lease = 15 * second
		}
		h.rwHold(true, "short", "", 1, 2, 900, 995)
		if c.expires {
			h.events = append(h.events, event{Kind: kindLost, Lock: "a", Hold: "short", Owner: "short", Time: 991 * ms})
		}
		h.rwHold(false, "writer", "", 10, c.acquired, 900, c.acquired+2)
		h.want(t, c.checks...)
	}
}
