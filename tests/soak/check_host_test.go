package main

import (
	"testing"
	"time"
)

// An acquire is granted at 2 ms and returns at 1500 ms, after its fixed lease has expired.
// That is both a stall and a late report of the loss, unless the call was waiting for the
// export of its span.
func TestOnlyTheExportOfItsSpanExplainsALateAcquire(t *testing.T) {
	for name, c := range map[string]struct {
		cause  event
		checks []string
	}{
		"its export":            {event{Kind: kindExport, Lock: "a"}, nil},
		"another lock's export": {event{Kind: kindExport, Lock: "b"}, []string{checkStall, checkWindow}},
		exporterSlow:            {event{Kind: kindFault, What: exporterSlow}, []string{checkStall, checkWindow}},
		loggerBlocked:           {event{Kind: kindFault, What: loggerBlocked}, []string{checkStall, checkWindow}},
	} {
		t.Run(name, func(t *testing.T) {
			var h testHistory
			h.op("acquire", "x", 1, 2, 1, 1)
			c.cause.Worker, c.cause.Call, c.cause.Time = "w0", 3*ms, 1499*ms
			h.events = append(h.events, c.cause,
				event{Kind: kindAcquired, Lock: "a", Owner: "x", Hold: "x", Worker: "w0", Call: ms,
					Time: 1500 * ms, Lease: second, FixedLease: true},
				event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: 1501 * ms})
			h.want(t, c.checks...)
		})
	}
}

// A hold is lost at the end of its first window. In a host round, only a fixed lease or a
// long freeze explains that.
func TestAHostRoundReportsAHoldThatWasNotRenewed(t *testing.T) {
	for name, c := range map[string]struct {
		fixed  bool
		frozen int64
		checks []string
	}{
		"renewed":      {checks: []string{checkLoss}},
		"short freeze": {frozen: 100, checks: []string{checkLoss}},
		"long freeze":  {frozen: 600},
		"fixed":        {fixed: true},
	} {
		t.Run(name, func(t *testing.T) {
			var h testHistory
			h.hold("x", 1, 2, 980, 1000)
			h.events[1].FixedLease = c.fixed
			h.events = append(h.events, event{Kind: kindFreeze, Call: 300 * ms, Time: (300 + c.frozen) * ms},
				event{Kind: kindLost, Lock: "a", Owner: "x", Hold: "x", Time: 992 * ms})
			h.wantIn(t, round{Name: "test", Host: true, Watchdog: time.Second}, c.checks...)
		})
	}
}
