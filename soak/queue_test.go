package main

import (
	"fmt"
	"testing"
)

// queued adds an attempt through the advisory queue by a waiter of the worker w1.
func (s *script) queued(call, position int64, answer ...int64) {
	s.op("acquire", "q", call, call+1, answer...)
	e := &s.events[len(s.events)-1]
	e.Worker, e.Entry, e.Position = "w1", "entry", position
}

func TestTheQueueStateIsSplitFromAReply(t *testing.T) {
	for _, c := range []struct {
		reply any
		want  string
	}{
		{[]any{int64(1), int64(1), int64(0), int64(2), int64(600)}, "[1 1] 0 "},
		{[]any{int64(0), int64(600), int64(0), int64(3), int64(4), int64(600)}, "[0 600 0] 3 "},
		{[]any{int64(0), int64(90), int64(-1), "NOPERM", int64(600)}, "[0 90] -1 "},
		{"WRONGTYPE", "[] 0 WRONGTYPE"},
	} {
		numbers, position, text := queuedAnswer(c.reply)
		if got := fmt.Sprint(numbers, " ", position, " ", text); got != c.want {
			t.Errorf("%v: got %q, want %q", c.reply, got, c.want)
		}
	}
}

func TestOnlyAWaiterBehindTheHeadMayFindAFreeLockBusy(t *testing.T) {
	var behind, head, inner script
	behind.queued(1, 2, 0, 600, 0)
	behind.want(t)
	head.queued(1, 1, 0, 600, 0)
	head.want(t, checkLinear)
	inner.queued(1, 2, 0, 600) // the reply of the lock's own script
	inner.want(t, checkLinear)
}

func TestAnAbsentWaiterExplainsABoundedStall(t *testing.T) {
	death := []event{{Kind: kindDeath, Worker: "w1", Time: 15 * ms}}
	freeze := []event{
		{Kind: kindFault, What: waitersStopped, Worker: "w1", Call: 15 * ms, Time: 3 * second},
		{Kind: kindNoise, Worker: "w1", Call: 15 * ms, Time: 3 * second},
	}
	leave := event{Kind: kindOp, Verb: verbLeave, Lock: "a", Worker: "w1", Owner: "entry", Entry: "entry", Call: 8 * ms, Time: 9 * ms}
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
			s.queued(5, 1, 0, 900)
			s.hold("y", 10, c.got, c.got+1, c.got+2)
			s.events[len(s.events)-4].Call = (c.got - 1) * ms // its last attempt
			s.events = append(s.events, c.events...)
			s.want(t, c.checks...)
		})
	}
}
