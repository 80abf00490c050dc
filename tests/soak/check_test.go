package main

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A testHistory is a handwritten history for testing the checks. Its methods take times
// in milliseconds. Unless stated otherwise, events concern the lock "a" and the worker
// w0, and leases last one second.
type testHistory struct{ events []event }

// op adds an operation of a plain lock. Without a reply, its outcome is unknown.
func (h *testHistory) op(verb, owner string, call, ret int64, reply ...int64) {
	e := event{Kind: kindOp, Verb: "rlock." + verb, Lock: "a", Owner: owner, Worker: "w0",
		Call: call * ms, Time: ret * ms, Lease: second, Reply: reply, Unknown: len(reply) == 0}
	h.events = append(h.events, e)
}

// hold adds a hold with its acquire and release. The times are those of the call of Lock,
// its return, the last successful check of the hold, and the call of Unlock.
func (h *testHistory) hold(owner string, call, got, trust, unlock int64) {
	h.op("acquire", owner, call, got, 1, 1)
	h.events = append(h.events,
		event{Kind: kindAcquired, Lock: "a", Owner: owner, Hold: owner, Worker: "w0", Call: call * ms,
			Time: got * ms, Lease: second},
		event{Kind: kindUnlocked, Lock: "a", Owner: owner, Hold: owner, Worker: "w0",
			Call: unlock * ms, Time: (unlock + 1) * ms, TrustedUntil: trust * ms})
	h.op("release", owner, unlock, unlock+1, 1, 0)
}

// holdOf adds a hold of the named lock with extra events, but without operations. If end
// is 0, the hold is never unlocked.
func (h *testHistory) holdOf(lock, hold string, call, got, end int64, extra ...event) {
	h.events = append(h.events, event{Kind: kindAcquired, Lock: lock, Hold: hold, Worker: "w0",
		Call: call * ms, Time: got * ms, Lease: second, Polls: true})
	for _, e := range extra {
		e.Lock, e.Hold, e.Worker, e.Time = lock, hold, "w0", got*ms
		h.events = append(h.events, e)
	}
	if end > 0 {
		h.events = append(h.events, event{Kind: kindUnlocked, Lock: lock, Hold: hold, Worker: "w0",
			Call: end * ms, Time: end * ms})
	}
}

// rwHold adds a hold of a read/write lock with its operations. The owner has the hold's
// name. underWrite is the write hold under which it reads, if any.
func (h *testHistory) rwHold(reads bool, hold, underWrite string, call, got, trust, unlock int64) {
	from := len(h.events)
	h.hold(hold, call, got, trust, unlock)
	for i := range h.events[from:] {
		e := &h.events[from+i]
		e.Reads, e.Worker = reads, "w-"+hold
		if e.Kind == kindOp {
			e.Verb = "rw" + e.Verb[1:]
		}
		if e.Kind == kindAcquired || e.Kind == kindOp {
			e.UnderWrite = underWrite
		}
	}
}

func (h *testHistory) read(hold, underWrite string, call, got, trust, unlock int64) {
	h.rwHold(true, hold, underWrite, call, got, trust, unlock)
}

func (h *testHistory) write(hold string, call, got, trust, unlock int64) {
	h.rwHold(false, hold, "", call, got, trust, unlock)
}

// permitHold adds a hold of the given number of permits.
func (h *testHistory) permitHold(hold string, permits int, call, got, end int64) {
	from := len(h.events)
	h.holdOf("seats:0", hold, call, got, end)
	h.events[from].Permits = permits
	h.events[from+1].TrustedUntil = end * ms
}

func (h *testHistory) sortByTime() {
	slices.SortStableFunc(h.events, func(a, b event) int { return int(a.Time - b.Time) })
}

// want fails the test unless exactly these checks report violations.
func (h *testHistory) want(t *testing.T, checks ...string) {
	t.Helper()
	h.wantIn(t, round{Name: "test", Watchdog: 3 * time.Second}, checks...)
}

// wantIn is like want, for a history of the given round.
func (h *testHistory) wantIn(t *testing.T, r round, checks ...string) {
	t.Helper()
	var got []string
	for _, v := range analyze(r, h.events).violations {
		if !slices.Contains(got, v.Check) {
			got = append(got, v.Check)
		}
	}
	slices.Sort(got)
	slices.Sort(checks)
	if fmt.Sprint(got) != fmt.Sprint(checks) {
		t.Errorf("checks with violations: got %v, want %v", got, checks)
	}
}

var sentinelFailoverRound = failoverRound("sentinel", time.Minute)

func TestConsecutiveHoldsPassAllChecks(t *testing.T) {
	var h testHistory
	for i := range int64(50) {
		h.hold(fmt.Sprint("o", i), 1+i*10, 2+i*10, 5+i*10, 6+i*10)
	}
	h.want(t)
}

func TestConcurrentReadersPassAllChecks(t *testing.T) {
	var h testHistory
	for i := range int64(20) {
		h.read(fmt.Sprint("r", i), "", 1+i, 2+i, 50+i, 51+i)
	}
	h.write("w", 30, 75, 80, 81)
	h.read("late", "", 76, 83, 85, 86)
	h.want(t)
}
