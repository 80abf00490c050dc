package main

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestAYesNeedsTheWitnessAndWait(t *testing.T) {
	replied := func(reply any, args ...any) redis.Cmder {
		cmd := redis.NewCmd(t.Context(), args...)
		if err, failed := reply.(error); failed {
			cmd.SetErr(err)
		} else {
			cmd.SetVal(reply)
		}
		return cmd
	}
	witness := func(age int64) redis.Cmder {
		return replied([]any{int64(1), age}, "eval", "source", 1, marker+":3", 1, true)
	}
	wait := func(reply any) redis.Cmder { return replied(reply, "wait", 1, 150) }
	o := &observer{acks: 1, delay: 2 * time.Second}
	for name, c := range map[string]struct {
		after          []redis.Cmder
		grant, renewal bool // whether they count
	}{
		"confirmed":      {[]redis.Cmder{witness(2001), wait(int64(1))}, true, true},
		"young marker":   {[]redis.Cmder{witness(1999), wait(int64(2))}, false, true},
		"no marker":      {[]redis.Cmder{witness(-1), wait(int64(1))}, false, true},
		"no replica":     {[]redis.Cmder{witness(2001), wait(int64(0))}, false, false},
		"demoted":        {[]redis.Cmder{witness(2001), wait(errors.New("UNBLOCKED"))}, false, false},
		"WAIT elsewhere": {[]redis.Cmder{witness(2001)}, false, false},
		"no witness":     {[]redis.Cmder{wait(int64(1))}, false, false},
	} {
		v := o.verdictOf(nil, append([]redis.Cmder{replied(int64(1), "evalsha")}, c.after...)...)
		for verb, want := range map[string]bool{"rlock.acquire": c.grant, "rlock.renew": c.renewal} {
			op := event{Verb: verb, Lease: second, Answer: []int64{1, 1}}
			if o.judge(&op, v); (op.Doubt == "") != want {
				t.Errorf("%s, %s: got the doubt %q, want confirmed: %v", name, verb, op.Doubt, want)
			}
		}
	}
}

var guardedRound = failoverRound("sentinel", time.Minute)

func TestADataLossExcusesNoOverlapInAFailoverRound(t *testing.T) {
	var s script
	s.hold("x", 1, 2, 20, 21)
	s.events = append(s.events, event{Kind: kindFault, What: flushed, Call: 5 * ms, Time: 6 * ms})
	s.hold("y", 10, 11, 15, 16)
	s.wantIn(t, guardedRound, checkOverlap)
}

func TestAnUnconfirmedYesStartsAndMovesNoWindow(t *testing.T) {
	var granted script
	granted.hold("x", 1, 2, 20, 21)
	granted.events[0].Doubt = "recovery delay"
	granted.wantIn(t, guardedRound, checkWindow)

	var renewed script
	renewed.op("renew", "x", 500, 501, 1, 1000)
	renewed.hold("x", 1, 2, 1200, 1201)
	renewed.wantIn(t, guardedRound)
	for i := range renewed.events {
		if e := &renewed.events[i]; e.Verb == "rlock.renew" {
			e.Doubt = "WAIT: 0"
		}
	}
	renewed.wantIn(t, guardedRound, checkWindow)
}

func TestTheRecoveryDelayExplainsAStall(t *testing.T) {
	var s script
	s.events = append(s.events, event{Kind: kindGot, Lock: "a", Hold: "x", Worker: "w0", Call: ms, Time: 4000 * ms, Lease: second})
	s.wantIn(t, guardedRound, checkStall)
	s.events = append(s.events, event{Kind: kindPause, Worker: "w0", Call: ms, Time: 2 * ms, Value: 2 * second})
	s.wantIn(t, guardedRound)
}
