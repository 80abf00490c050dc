package main

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// A waiter acquires a free lock only at 6 s. The fault itself explains less than 2 s.
func TestAGracePeriodExplainsAStallOnlyIfItHasACause(t *testing.T) {
	for name, c := range map[string]struct {
		fault string
		left  int64 // of the grace period at 1 s
		want  []string
	}{
		"after a restart":      {"kill -9", 5000, nil},
		"after another fault":  {"SIGSTOP", 5000, []string{checkStall}},
		"longer than its term": {"kill -9", 5001, []string{checkStall}},
		"already over":         {"kill -9", 3000, []string{checkStall}},
	} {
		t.Run(name, func(t *testing.T) {
			var h testHistory
			h.hold("o1", 900, 6000, 6001, 6002)
			h.events[0].Call = 5999 * ms // the last attempt
			h.events = append(h.events,
				event{Kind: kindFault, What: c.fault, Call: 800 * ms, Time: 900 * ms, Grace: second},
				event{Kind: kindGrace, Worker: "w0", Call: second, Time: 1001 * ms, Value: c.left * ms})
			h.want(t, c.want...)
		})
	}
}

func TestEveryEpochFaultExists(t *testing.T) {
	known := map[string]bool{}
	for _, name := range allFaultNames() {
		known[name] = true
	}
	for _, name := range epochFaults {
		if !known[name] {
			t.Errorf("got no fault named %q, want one", name)
		}
	}
}

func TestAHoldMustNotBeginDuringAGracePeriod(t *testing.T) {
	for graceEnd, want := range map[int64][]string{19: nil, 21: {checkWindow}} {
		var h testHistory
		h.hold("o1", 10, 20, 30, 31)
		h.events[0].Untrusted, h.events[0].GraceEnd = "grace period", graceEnd*ms
		h.want(t, want...)
	}
}

// The first success may have been judged by a separate witness, so it is not marked.
func TestALaterAcquireOfTheSameOwnerStartsTheTrustWindow(t *testing.T) {
	var h testHistory
	h.op("acquire", "o1", 10, 11, 1, 1)
	h.op("acquire", "o1", 5000, 5001, 1, 1)
	until, _ := analyze(round{Name: "test"}, h.events).earliestWindowEnd("o1", 7*second, 0)
	if want := 5990 * ms; until != want {
		t.Errorf("got the end %v, want %v", time.Duration(until), time.Duration(want))
	}
}

// The cases share an observer, because a read of the marker relies on an earlier witness.
func TestAGrantIsUntrustedIfItsCheckIsLostOrShowsAGracePeriod(t *testing.T) {
	const marker = recoveryMarker + ":3:epoch"
	read := func(reply any) redis.Cmder { return replied(t, reply, "hget", marker, "epoch") }
	compared := func(reply any) redis.Cmder {
		return replied(t, reply, "evalsha", "sha", 1, marker, "=", verbEpochCheck)
	}
	inOneCall := func(reply any) redis.Cmder {
		cmd := replied(t, reply, "evalsha", "sha", 3, "a", marker, "a", 1000, "o1", 0, "=", verbEpochCheck, "rlock.acquire")
		if ops, replies := decodeCommand(commandWords(cmd)), repliesOf(cmd); len(ops) != 1 || ops[0].Owner != "o1" || replies[0] != int64(1) {
			t.Errorf("got %+v with the replies %v, want a successful acquire", ops, replies)
		}
		return cmd
	}
	checked := func(reply any) redis.Cmder {
		return inOneCall([]any{"checked", int64(1), reply})
	}
	events := observed(t, func(o *observer) {
		for _, c := range []struct {
			name    string
			check   redis.Cmder
			trusted bool
		}{
			{"a witness", witnessReplying(t, marker, 0, "old", 0), true},
			{"a witness in a grace period", witnessReplying(t, marker, 0, "new", time.Hour.Milliseconds()), false},
			{"an unchanged marker in that period", inOneCall(int64(1)), false},
			{"the same in a separate call", compared(int64(0)), false},
			{"a changed marker, which a witness follows", checked([]any{int64(1), int64(1)}), true},
			{"a separate call without a reply", compared(os.ErrDeadlineExceeded), false},
			{"a witness in the same call", checked(replyOf(witnessReplying(t, marker, 0, "new", time.Hour.Milliseconds()))), false},
			{"a read in that period", read("new"), false},
			{"a read on another server", read("old"), true},
			{"a read without a reply", read(os.ErrDeadlineExceeded), false},
		} {
			v := o.confirm(now(), nil, replied(t, int64(1), "evalsha"), c.check)
			for verb, want := range map[string]bool{"rlock.acquire": c.trusted, "rlock.renew": true} {
				op := event{Verb: verb, Lease: second, Reply: []int64{1, 1}}
				if o.markUntrusted(&op, v); (op.Untrusted == "") != want {
					t.Errorf("%s after %s: got the reason for distrust %q, want trusted: %v", verb, c.name, op.Untrusted, want)
				}
			}
		}
	})
	var got []string
	for _, e := range events {
		got = append(got, fmt.Sprint(e.Kind, " ", e.What))
	}
	if want := []string{"epoch old", "epoch new", "grace new", "grace new"}; !slices.Equal(got, want) {
		t.Errorf("got the events %q, want %q", got, want)
	}
}

// period adds the witness that finds an epoch at the start of its grace period. Unless end is 0,
// it also adds the one that finds the period over.
func (h *testHistory) period(epoch string, start, end int64) {
	e := event{Kind: kindEpoch, Worker: "w0", Lock: "marker", What: epoch, Call: start * ms, Time: (start + 1) * ms}
	grace, over := e, e
	grace.Kind, grace.Value = kindGrace, int64(defaultGrace)
	h.events = append(h.events, e, grace)
	if over.Call, over.Time, over.Value = end*ms, (end+1)*ms, 1; end != 0 {
		h.events = append(h.events, over)
	}
}

// wantInGraceRound analyzes the history as the round "grace", and compares the result of one check.
func (h *testHistory) wantInGraceRound(t *testing.T, check string, violated bool) {
	t.Helper()
	a := analyze(graceRound("sentinel"), h.events)
	if got := slices.ContainsFunc(a.violations, func(v violation) bool { return v.Check == check }); got != violated {
		t.Errorf("got the violations %+v, want one of %q: %v", a.violations, check, violated)
	}
}

// A renewal finds the lock missing at 2 s.
func TestAMissingHoldMayContinueOnlyWhileAGracePeriodProtectsIt(t *testing.T) {
	for name, c := range map[string]struct {
		start, end, trusted int64 // of the period, if any, and of the hold
		unlock              string
		violated            bool
	}{
		"until the witness has replied": {0, 0, 2500, "lost", false},
		"without a period":              {0, 0, 3000, "lost", true},
		"within the period":             {1000, 6000, 5000, "lost", false},
		"in its last second":            {1000, 6000, 5500, "lost", true},
		"for over 4 s":                  {4000, 9000, 6500, "lost", true},
		"in a period that ended early":  {1000, 2500, 5000, "lost", true},
		"without reporting the loss":    {1000, 6000, 5000, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			var h testHistory
			h.hold("o1", 10, 20, c.trusted, c.trusted)
			h.events[2].Err = c.unlock
			h.op("renew", "o1", 1999, 2000, -1, 0)
			if c.start != 0 {
				h.period("new", c.start, c.end)
			}
			h.wantInGraceRound(t, checkFinish, c.violated)
		})
	}
}

// The period lasts from 7 s to 7.3 s.
func TestOnlyALosslessFailoverEndsAGracePeriodEarly(t *testing.T) {
	for name, c := range map[string]struct {
		fault      string
		start, end int64 // of an earlier period
		violated   bool
	}{
		"after a finished period":      {handedOver, 1000, 6000, false},
		"after another early end":      {handedOver, 5000, 5300, false},
		"during an earlier period":     {flushedAndHandedOver, 6000, 0, true},
		"after a failover with a loss": {killedWhileCut, 1000, 6000, true},
	} {
		t.Run(name, func(t *testing.T) {
			var h testHistory
			h.period("old", c.start, c.end)
			h.period("new", 7000, 7300)
			h.events = append(h.events, event{Kind: kindFault, What: c.fault, Call: 4900 * ms, Time: 7100 * ms})
			h.wantInGraceRound(t, checkEarlyEnd, c.violated)
		})
	}
}

// The acquire's check shows the period, and the hold begins at 1.4 s.
func TestAHoldMayBeginAfterAnEarlyEnd(t *testing.T) {
	for end, violated := range map[int64]bool{1300: false, 1500: true} {
		var h testHistory
		h.hold("o1", 1200, 1400, 1410, 1411)
		h.events[0].Untrusted, h.events[0].GraceEnd, h.events[0].What = "grace period", 6*second, "new"
		h.period("new", 1000, end)
		h.wantInGraceRound(t, checkWindow, violated)
	}
}
