package main

import (
	"testing"
	"time"
)

// fairAcquire returns an acquire of a fair lock. The first number of its reply is 1 if it
// succeeded, and the last is 1 if it enqueued the owner.
func fairAcquire(owner string, call, ret int64, reply ...int64) event {
	return event{Kind: kindOp, Verb: "fairlock.acquire", Lock: "fair:0", Owner: owner, Call: call * ms,
		Time: ret * ms, Lease: second, Reply: reply}
}

// y acquires the lock although x has a confirmed queue entry, which violates the order.
// It is accepted if an earlier, unanswered acquire may have enqueued y first.
func TestAnOvertakenFairWaiterIsReported(t *testing.T) {
	got := func(owner string, at int64) event {
		return event{Kind: kindAcquired, Lock: "fair:0", Owner: owner, Hold: owner, Worker: "w0", Call: ms, Time: at * ms}
	}
	h := testHistory{events: []event{
		fairAcquire("x", 1, 2, 0, 900, 1, 1, 1, 0, 1),  // is enqueued
		fairAcquire("y", 10, 11, 1, 1, 10, 0, 0, 0, 1), // acquires the lock
		got("y", 12),
		fairAcquire("x", 20, 21, 1, 1, 20, 0, 0, 0, 0),
		got("x", 22),
	}}
	h.want(t, checkOrder)

	lost := fairAcquire("y", 1, 2)
	lost.Unknown = true // y was enqueued first, but the reply was lost
	h.events = append(h.events, lost)
	h.events[1].Reply[6] = 0
	h.want(t)
}

// A duplicate of an acquire may be executed after its owner has acquired the lock. The
// entry that it creates is rolled back, and says nothing about the order.
func TestAQueueEntryOfALateDuplicateIsIgnored(t *testing.T) {
	h := testHistory{events: []event{
		fairAcquire("x", 1, 2, 0, 900, 1, 1, 1, 0, 1),
		fairAcquire("y", 5, 6, 0, 900, 1, 2, 2, 0, 1),
		fairAcquire("x", 20, 21, 1, 1, 10, 0, 0, 0, 0),
		{Kind: kindAcquired, Lock: "fair:0", Owner: "x", Hold: "x", Worker: "w0", Call: ms, Time: 22 * ms, Polls: true},
		fairAcquire("y", 30, 31, 1, 1, 10, 0, 0, 0, 0),
		{Kind: kindAcquired, Lock: "fair:0", Owner: "y", Hold: "y", Worker: "w0", Call: 5 * ms, Time: 32 * ms, Polls: true},
		fairAcquire("x", 15, 40, 0, 900, 1, 1, 1, 0, 1),
	}}
	h.want(t)
}

// The reply to x's first acquire arrives after its second one has succeeded. The first
// still enqueued x ahead of y. Serving x before y is therefore no violation.
func TestAQueueEntryCountsFromItsCallIfTheReplyIsLate(t *testing.T) {
	h := testHistory{events: []event{
		fairAcquire("x", 1, 400, 0, 900, 1, 1, 1, 0, 1),
		fairAcquire("y", 5, 6, 0, 900, 1, 2, 2, 0, 1),
		fairAcquire("x", 300, 301, 1, 1, 10, 0, 0, 0, 0),
		{Kind: kindAcquired, Lock: "fair:0", Owner: "x", Hold: "x", Worker: "w0", Call: ms, Time: 302 * ms, Polls: true},
		fairAcquire("y", 310, 311, 1, 1, 10, 0, 0, 0, 0),
		{Kind: kindAcquired, Lock: "fair:0", Owner: "y", Hold: "y", Worker: "w0", Call: 5 * ms, Time: 312 * ms, Polls: true},
	}}
	h.want(t)
}

// y acquires the lock just over one waiter lease after x was enqueued. That violates the
// order if x has renewed its entry meanwhile, and is accepted otherwise.
func TestAFairWaiterMayBeOvertakenOnlyAfterItsEntryExpires(t *testing.T) {
	lease := int64(waiterLease / time.Millisecond)
	for _, renewed := range []bool{true, false} {
		got := func(owner string, at int64) event {
			return event{Kind: kindAcquired, Lock: "fair:0", Owner: owner, Hold: owner, Worker: "w0",
				Call: ms, Time: at * ms, Polls: true}
		}
		late := fairAcquire("x", lease+50, lease+51)
		late.Unknown = true // this call enqueued it again
		h := testHistory{events: []event{
			fairAcquire("x", 1, 2, 0, 900, 1, 1, 1, 0, 1),
			fairAcquire("y", lease+10, lease+11, 1, 1, 10, 0, 0, 0, 1), got("y", lease+12),
			late,
			fairAcquire("x", lease+60, lease+61, 1, 1, 20, 0, 0, 0, 0), got("x", lease+62),
		}}
		if renewed {
			h.events = append(h.events, fairAcquire("x", lease-10, lease-9, 0, 900, 1, 1, 1, 0, 0))
			h.want(t, checkOrder)
		} else {
			h.want(t)
		}
	}
}

// A renewal finds x's entry gone, y acquires the lock, and an unanswered call enqueues x
// again. That violates the order only if the entry vanished before its lease had passed.
func TestARenewalThatFindsNoEntryDoesNotProlongIt(t *testing.T) {
	for gone, checks := range map[int64][]string{100: {checkOrder}, waiterLease.Milliseconds() + 10: nil} {
		rejoin := fairAcquire("x", gone+20, gone+21)
		rejoin.Unknown = true
		h := testHistory{events: []event{
			fairAcquire("x", 1, 2, 0, 900, 1, 1, 1, 0, 1),
			fairAcquire("x", gone, gone+1, -1, 0, 5, 0, 0, 0, 0),
			fairAcquire("y", gone+10, gone+11, 1, 1, 10, 0, 0, 0, 1),
			{Kind: kindAcquired, Lock: "fair:0", Owner: "y", Hold: "y", Time: (gone + 12) * ms, Polls: true},
			rejoin,
			fairAcquire("x", gone+30, gone+31, 1, 1, 20, 0, 0, 0, 0),
			{Kind: kindAcquired, Lock: "fair:0", Owner: "x", Hold: "x", Time: (gone + 32) * ms, Polls: true},
		}}
		h.want(t, checks...)
	}
}
