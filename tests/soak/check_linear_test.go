package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// A second owner may acquire an unreleased lock only after its lease has expired.
func TestAnAcquireWithinAnotherOwnersLeaseIsNotLinearizable(t *testing.T) {
	for _, next := range []int64{900, 1010} {
		var h testHistory
		h.op("acquire", "x", 1, 2, 1, 1)
		h.op("acquire", "y", next, next+1, 1, 1)
		if next < 1000 {
			h.want(t, checkLinear)
		} else {
			h.want(t)
		}
	}
}

// A search for a released owner is omitted unless it finds that owner. A verification of a
// hold that has not been released is kept.
func TestOnlyEmptySearchesAreOmitted(t *testing.T) {
	var h testHistory
	h.op("renew", "x", 1, 2, -1, 0)
	h.op("release", "x", 3, 4, 1, 0)
	h.op("renew", "x", 5, 6, -1, 0)
	h.op("renew", "x", 7, 8)
	h.op("renew", "x", 9, 10, 1, 1)
	for i := range h.events {
		h.events[i].Lease = ms
	}
	var got []int64
	for _, op := range withoutEmptySearches(h.events) {
		got = append(got, op.Call/ms)
	}
	if want := []int64{1, 3, 9}; !slices.Equal(got, want) {
		t.Errorf("got the operations sent at %v ms, want %v", got, want)
	}
}

// An acquire whose reply was lost may hold the lock. Without it, the same rejection is
// not linearizable.
func TestAnUnansweredAcquireExplainsARejection(t *testing.T) {
	var h testHistory
	h.op("acquire", "x", 1, 300)        // executed, but the reply was lost
	h.op("acquire", "y", 10, 11, 0, 99) // rejected, which only x explains
	h.op("release", "x", 20, 320)       // executed, but the reply was lost
	h.hold("y", 30, 31, 40, 41)
	h.want(t)

	var withoutHolder testHistory
	withoutHolder.op("acquire", "y", 10, 11, 0, 99)
	withoutHolder.want(t, checkLinear)
}

func TestAGuardMayRejectTheAcquireOfAFreeLock(t *testing.T) {
	var h testHistory
	h.op("acquire", "x", 1, 2, 0, 0, 3)
	h.hold("y", 30, 31, 40, 41)
	h.want(t)
}

// The owner acquires twice and releases once, so no other owner may acquire.
func TestAnAcquireAfterAPartialReleaseIsNotLinearizable(t *testing.T) {
	var h testHistory
	h.op("acquire", "x", 1, 2, 1, 1)
	h.events = append(h.events, event{Kind: kindOp, Verb: "rlock.acquire", Lock: "a", Owner: "x",
		Count: 1, Call: 3 * ms, Time: 4 * ms, Lease: second, Reply: []int64{1, 2}})
	h.events = append(h.events, event{Kind: kindOp, Verb: "rlock.release", Lock: "a", Owner: "x",
		Count: 1, Call: 5 * ms, Time: 6 * ms, Reply: []int64{1, 1}})
	h.op("acquire", "y", 10, 11, 1, 1)
	h.want(t, checkLinear)
}

// Each duplicate of an acquire is executed after the previous one was rolled back.
func TestLateDuplicatesAndTheirRollbacksAreLinearizable(t *testing.T) {
	var h testHistory
	h.op("acquire", "x", 1, 10)
	h.op("acquire", "x", 200, 210)
	h.op("release", "x", 50, 51, 1, 0)
	h.op("release", "x", 250, 251, 1, 0)
	h.want(t)
}

// An unanswered acquire may be executed after its owner's release, and then holds the
// lock until its lease expires.
func TestADuplicateExecutedAfterTheReleaseExplainsARejection(t *testing.T) {
	var h testHistory
	h.op("acquire", "x", 1, 300)
	h.op("acquire", "x", 110, 120, 1, 1)
	h.op("release", "x", 130, 140, 1, 0)
	h.op("acquire", "y", 600, 601, 0, 840)
	h.op("acquire", "y", 1450, 1451, 1, 1)
	h.want(t)
}

// A waiter behind the head may yield, which has a reply of its own. Any other rejection
// of a free lock is not linearizable. The head is the first waiter in the advisory queue,
// and to yield is to leave the free lock to it.
func TestOnlyAWaiterBehindTheHeadMayFindAFreeLockBusy(t *testing.T) {
	var behind, first, inner, marking testHistory
	behind.queued(1, following, 0, 0, 0)
	behind.want(t)
	first.queued(1, head, 0, 0, 0)
	first.want(t, checkLinear)
	inner.queued(1, following, 0, 600) // the reply of the lock's own script
	inner.want(t, checkLinear)
	marking.queued(1, following, 0, 600, 0) // that of a writer that has found readers
	marking.want(t, checkLinear)
}

// A last attempt that yields also leaves the queue. If the queue is then empty, there was
// no waiter to yield to.
func TestALastAttemptMayYieldOnlyToAnotherWaiter(t *testing.T) {
	for length, checks := range map[int64][]string{0: {checkLinear}, 1: nil} {
		var h testHistory
		h.queued(1, following, 0, 0, 0)
		last := &h.events[len(h.events)-1]
		last.Position, last.Length = 0, length
		h.want(t, checks...)
	}
}

// Only readers hold the lock, so a rejection is linearizable only if it reports a waiting
// writer.
func TestAReaderMayBeRejectedOnlyBecauseOfAWriter(t *testing.T) {
	for reply, checks := range map[string][]string{"0 900": {checkLinear}, "0 900 1": nil} {
		var h testHistory
		h.read("r", "", 1, 2, 50, 51)
		h.op("acquire", "x", 10, 11, 0, 900)
		refused := &h.events[len(h.events)-1]
		refused.Verb, refused.Reads = "rwlock.acquire", true
		if reply == "0 900 1" {
			refused.Reply = append(refused.Reply, 1)
		}
		h.want(t, checks...)
	}
}

// A long history is checked in segments. A writer that overlaps the readers of an earlier
// segment is still reported.
func TestReadersCarryOverToTheNextSegment(t *testing.T) {
	for _, earlyWriter := range []bool{true, false} {
		var h testHistory
		h.read("r1", "", 1, 2, 50, 51)
		h.read("r2", "", 3, 4, 50, 52)
		h.write("w", 60, 61, 62, 63)
		if earlyWriter {
			h.write("early", 20, 21, 22, 23)
		}
		a := analyze(round{Name: "test", Watchdog: 3 * time.Second}, nil)
		ops := slices.DeleteFunc(h.events, func(e event) bool { return e.Kind != kindOp })
		slices.SortFunc(ops, func(x, y event) int { return cmp.Compare(x.Call, y.Call) })
		a.checkSegment("a", ops, 2, len(ops))
		if found := len(a.violations) > 0; found != earlyWriter {
			t.Errorf("got the violations %v, want some: %v", a.violations, earlyWriter)
		}
	}
}

// A writer is rejected after thirty unanswered reads. That is linearizable while their
// leases may last, and a violation afterwards. The check must decide both histories,
// although the reads are too many to try in every combination.
func TestUnansweredReadersExplainARejectedWriterUntilTheyExpire(t *testing.T) {
	for _, call := range []int64{100, 12000} { // before and after their leases expire
		var h testHistory
		for i := range int64(30) {
			h.op("acquire", fmt.Sprint("lost", i), 1+i, 300+i)
		}
		h.op("acquire", "w", call, call+1, 0, 900)
		for i := range h.events {
			h.events[i].Verb, h.events[i].Reads = "rwlock.acquire", h.events[i].Owner != "w"
		}
		h.read("r", "", 12500, 12501, 12510, 12511)
		if call == 100 {
			h.want(t)
		} else {
			h.want(t, checkLinear)
		}
	}
}

// A process freezes before it sends its acquire, and a writer comes and goes meanwhile.
// The read may take effect after that write, so no check reports a violation.
func TestAReadSentAfterAFreezeIsLinearizable(t *testing.T) {
	var h testHistory
	h.read("r", "", 1, 2500, 2501, 2502)
	h.write("w", 1200, 1201, 1300, 1301)
	for i := range h.events {
		h.events[i].Lease, h.events[i].Polls = 3*second, true // exempt from the stall check
	}
	h.want(t)
}

// Any of thirty owners may hold the lock when the segment begins. A search through all
// subsets of their expiries would time out. The history must be found linearizable within
// ten seconds.
func TestASegmentWithManyPossibleHoldersIsDecided(t *testing.T) {
	initial := []any{lockState{}}
	var expiries, history []porcupine.Operation
	for i := range 30 {
		owner := fmt.Sprint("o", i)
		initial = append(initial, lockState{owner: owner, count: anyCount, leaseOp: anyLeaseOp})
		expiries = append(expiries, porcupine.Operation{Input: lockOp{verb: "expire", owner: owner,
			leaseOp: anyLeaseOp}, Return: endOfTime})
	}
	var h testHistory
	for i := range int64(10) {
		h.op("acquire", "x", 10*i+1, 10*i+2, 0, 900)
	}
	h.op("release", "o7", 101, 102, 1, 0)
	h.op("acquire", "x", 103, 104, 1, 1)
	for i := range h.events {
		history = append(history, operationsOf(h.events, i, math.MinInt64, math.MaxInt64, provenByRelease(h.events))...)
	}
	if result := decideFrom(initial, expiries, history, 10*time.Second); result != porcupine.Ok {
		t.Errorf("got %v, want %v", result, porcupine.Ok)
	}
}
