package main

import (
	"fmt"
	"testing"
)

// The states in which an operation can leave an entry.
var (
	head          = queueStatus{Position: 1, Length: 2}
	restingHead   = queueStatus{Position: 1, Length: 2, Resting: true}
	following     = queueStatus{Position: 2, Length: 2}
	restingBehind = queueStatus{Position: 2, Length: 2, Resting: true}
)

// onEntry returns an operation that takes 1 ms, on the only entry of a worker.
func onEntry(worker, verb string, call int64, status queueStatus, answer ...int64) event {
	return event{
		Kind: kindOp, Verb: verb, Lock: "a", Worker: worker, Owner: worker, Entry: worker, Lease: second,
		Call: call * ms, Time: (call + 1) * ms, Answer: answer, Unknown: len(answer) == 0, queueStatus: status,
	}
}

// queued adds an attempt through the advisory queue by a waiter of the worker w1.
func (s *script) queued(call int64, status queueStatus, answer ...int64) {
	s.events = append(s.events, onEntry("w1", "rlock.acquire", call, status, answer...))
}

func TestTheQueueStateIsSplitFromAReply(t *testing.T) {
	for _, c := range []struct {
		reply []any
		want  string
	}{
		{[]any{1, 1, 0, 2, 0, 0, 77, 5, 1}, "[1 1] {0 2 false} "},
		{[]any{0, 0, 0, 2, 4, 0, 600, 77, 5, 0}, "[0 0 0] {2 4 false} "},
		{[]any{0, 900, 1, 1, 1, 900, 77, 5, 0}, "[0 900] {1 1 true} "},
		{[]any{0, 90, -1, "NOPERM", 0, 0, 0, 0, 0}, "[0 90] {-1 0 false} "},
		{nil, "[] {0 0 false} WRONGTYPE"},
	} {
		var reply any = "WRONGTYPE"
		for i, value := range c.reply {
			if n, ok := value.(int); ok {
				c.reply[i] = int64(n)
			}
			reply = c.reply
		}
		numbers, status, text := queuedAnswer(reply)
		if got := fmt.Sprint(numbers, " ", status, " ", text); got != c.want {
			t.Errorf("%v: got %q, want %q", reply, got, c.want)
		}
	}
}

func TestOnlyAWaiterBehindTheHeadMayFindAFreeLockBusy(t *testing.T) {
	var behind, first, inner, marking script
	behind.queued(1, following, 0, 0, 0)
	behind.want(t)
	first.queued(1, head, 0, 0, 0)
	first.want(t, checkLinear)
	inner.queued(1, following, 0, 600) // the reply of the lock's own script
	inner.want(t, checkLinear)
	marking.queued(1, following, 0, 600, 0) // that of a writer that has found readers
	marking.want(t, checkLinear)
}

// Each case begins with an attempt of w1 at 5 ms, which has its reply at 6 ms.
func TestWhenAnEntryHasCertainlyLeftTheQueue(t *testing.T) {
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
		{"a removal overtakes a check", restingBehind, []event{slowCheck, onEntry("w1", verbLeave, 99, queueStatus{}, 1, 0)}, 200},
		{"another waiter yields", restingHead, []event{onEntry("w2", acquire, 99, following, 0, 0, 0)}, 100 + 1120 + 600},
		{"the head does not rest", restingBehind, []event{onEntry("w2", verbCheck, 99, head, 0, 0)}, 100 + 1120 + 600},
		{"another waiter follows", restingHead, []event{onEntry("w2", acquire, 99, following, 0, 900)}, rested},
		{"the head acquires", restingBehind, []event{onEntry("w2", acquire, 99, queueStatus{Length: 1}, 1, 1)}, rested},
		{"the queue is empty", restingBehind, []event{onEntry("w2", acquire, 99, queueStatus{}, 1, 1)}, 100 + 600},
		{"a roll call may have come first", restingHead, []event{onEntry("w2", acquire, 5, following, 0, 0, 0)}, rested},
	} {
		var s script
		s.queued(5, c.status, 0, 900)
		var got int64
		for _, p := range analyse(round{}, append(s.events, c.later...)).presences("a") {
			if p.op.Worker == "w1" {
				got = max(got, p.to/ms)
			}
		}
		if got != c.want {
			t.Errorf("%s: got %d ms, want %d", c.name, got, c.want)
		}
	}
}

func TestAnAbsentWaiterExplainsABoundedStall(t *testing.T) {
	death := []event{{Kind: kindDeath, Worker: "w1", Time: 15 * ms}}
	freeze := []event{
		{Kind: kindFault, What: waitersStopped, Worker: "w1", Call: 15 * ms, Time: 3 * second},
		{Kind: kindNoise, Worker: "w1", Call: 15 * ms, Time: 3 * second},
	}
	leave := event{Kind: kindOp, Verb: verbLeave, Lock: "a", Worker: "w1", Owner: "w1", Entry: "w1", Call: 8 * ms, Time: 9 * ms}
	lostLeave := leave
	leave.Answer, lostLeave.Unknown = []int64{1, 0}, true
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
			var s script
			s.hold("x", 1, 2, 20, 20)
			s.queued(5, restingHead, 0, 900)
			s.hold("y", 10, c.got, c.got+1, c.got+2)
			s.events[len(s.events)-4].Call = (c.got - 1) * ms // its last attempt
			s.events = append(s.events, c.events...)
			s.want(t, c.checks...)
		})
	}
}
