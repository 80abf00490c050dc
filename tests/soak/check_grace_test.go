package main

import (
	"os"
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
	events := observed(t, func(o *observer) {
		for _, c := range []struct {
			name    string
			check   redis.Cmder
			trusted bool
		}{
			{"a witness", witnessReplying(t, marker, 0, "old", 0), true},
			{"a witness in a grace period", witnessReplying(t, marker, 0, "new", time.Hour.Milliseconds()), false},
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
	if len(events) != 1 || events[0].Kind != kindGrace {
		t.Errorf("got %+v, want one grace period", events)
	}
}
