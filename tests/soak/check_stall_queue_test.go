package main

import "testing"

// The states in which an operation can leave an entry.
var (
	head          = queueStatus{Position: 1, Length: 2}
	restingHead   = queueStatus{Position: 1, Length: 2, Resting: true}
	following     = queueStatus{Position: 2, Length: 2}
	restingBehind = queueStatus{Position: 2, Length: 2, Resting: true}
)

// onEntry returns an operation that takes 1 ms, on the only entry of a worker.
func onEntry(worker, verb string, call int64, status queueStatus, reply ...int64) event {
	return event{
		Kind: kindOp, Verb: verb, Lock: "a", Worker: worker, Owner: worker, Entry: worker, Lease: second,
		Call: call * ms, Time: (call + 1) * ms, Reply: reply, Unknown: len(reply) == 0, queueStatus: status,
	}
}

// queued adds an attempt through the advisory queue by a waiter of the worker w1.
func (h *testHistory) queued(call int64, status queueStatus, reply ...int64) {
	h.events = append(h.events, onEntry("w1", "rlock.acquire", call, status, reply...))
}

// A presence is the time in which a waiter's entry may be in the advisory queue. Each
// case begins with an attempt of w1 at 5 ms, which has its reply at 6 ms. Later
// operations may renew the entry, remove it or shorten its lease, and want is the time in
// milliseconds at which w1's last presence ends.
func TestAPresenceEndsWhenItsEntryHasCertainlyLeftTheQueue(t *testing.T) {
	const (
		acquire = "rlock.acquire"
		rested  = 6 + 21000 + 600
	)
	slowCheck := onEntry("w1", verbCheck, 50, restingBehind, 0, 900)
	slowCheck.Time = 200 * ms
	for _, c := range []struct {
		name   string
		status queueStatus
		later  []event
		want   int64
	}{
		{"following", following, nil, 6 + 1020 + 600},
		{"resting", restingBehind, nil, rested},
		{"a check lets it rest", following, []event{onEntry("w1", verbCheck, 605, restingBehind, 0, 900)}, 600 + rested},
		{"a check without a reply", following, []event{onEntry("w1", verbCheck, 605, queueStatus{})}, 600 + rested},
		{"a check finds no entry", restingBehind, []event{onEntry("w1", verbCheck, 605, queueStatus{}, 0, 0)}, 606},
		{"a removal overtakes a check", restingBehind,
			[]event{slowCheck, onEntry("w1", verbLeave, 99, queueStatus{}, 1, 0)}, 200},
		{"another waiter yields", restingHead, []event{onEntry("w2", acquire, 99, following, 0, 0, 0)}, 100 + 1120 + 600},
		{"the head does not rest", restingBehind, []event{onEntry("w2", verbCheck, 99, head, 0, 0)}, 100 + 1120 + 600},
		{"another waiter follows", restingHead, []event{onEntry("w2", acquire, 99, following, 0, 900)}, rested},
		{"the head acquires", restingBehind, []event{onEntry("w2", acquire, 99, queueStatus{Length: 1}, 1, 1)}, rested},
		{"the queue is empty", restingBehind, []event{onEntry("w2", acquire, 99, queueStatus{}, 1, 1)}, 100 + 600},
		{"a roll call may have come first", restingHead, []event{onEntry("w2", acquire, 5, following, 0, 0, 0)}, rested},
	} {
		var h testHistory
		h.queued(5, c.status, 0, 900)
		var got int64
		for _, p := range analyze(round{}, append(h.events, c.later...)).presences("a") {
			if p.op.Worker == "w1" {
				got = max(got, p.to/ms)
			}
		}
		if got != c.want {
			t.Errorf("%s: got %d ms, want %d", c.name, got, c.want)
		}
	}
}

// A queued waiter that is dead, is stopped or has failed to leave explains a stall of up
// to absentDelay. One that is alive or has left explains none.
func TestAnAbsentWaiterExplainsABoundedStall(t *testing.T) {
	death := []event{{Kind: kindDeath, Worker: "w1", Time: 15 * ms}}
	freeze := []event{
		{Kind: kindFault, What: waitersStopped, Worker: "w1", Call: 15 * ms, Time: 3 * second},
		{Kind: kindFreeze, Worker: "w1", Call: 15 * ms, Time: 3 * second},
	}
	leave := event{Kind: kindOp, Verb: verbLeave, Lock: "a", Worker: "w1", Owner: "w1", Entry: "w1",
		Call: 8 * ms, Time: 9 * ms}
	lostLeave := leave
	leave.Reply, lostLeave.Unknown = []int64{1, 0}, true
	for _, c := range []struct {
		name   string
		events []event
		got    int64 // when the next holder acquires the lock, which is free from 21
		checks []string
	}{
		{"alive", nil, 500, []string{checkStall}},
		{"dead", death, 1300, nil},
		{"dead, too long", death, 1600, []string{checkStall}},
		{"stopped", freeze, 1300, nil},
		{"stopped, too long", freeze, 1600, []string{checkStall}},
		{"dead after leaving", append(death, leave), 500, []string{checkStall}},
		{"failed to leave", []event{lostLeave}, 1300, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			var h testHistory
			h.hold("x", 1, 2, 20, 20)
			h.queued(5, restingHead, 0, 900)
			h.hold("y", 10, c.got, c.got+1, c.got+2)
			h.events[len(h.events)-4].Call = (c.got - 1) * ms // its last attempt
			h.events = append(h.events, c.events...)
			h.want(t, c.checks...)
		})
	}
}
