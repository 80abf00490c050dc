package main

import (
	"cmp"
	"slices"
	"strings"
)

// This file computes which stalls the advisory queue explains. See internal/advisory for
// the protocol.

// The library's timing of the advisory queue.
const (
	checkInterval = 600 * ms    // how often a waiter checks its entry, unless it rests
	entryLease    = 1020 * ms   // of a waiter that does not rest
	restLease     = 21 * second // of a resting waiter, and of the queue's keys
	// rollCallLease is the longest lease that a roll call leaves as it is.
	rollCallLease = entryLease + 100*ms
	// absentDelay is how long unresponsive waiters may keep a free lock from the others:
	// one check makes the offer, and the next one finds it expired.
	absentDelay = 2*checkInterval + 50*ms
)

// yielded reports whether an acquire may have replied "busy" only because it was another
// waiter's turn. The head never yields. After a last attempt, the waiter is not in the
// queue any more, but others are.
func (e event) yielded() bool {
	behindOthers := e.Position > 1 || e.Position == 0 && e.Length > 0
	return behindOthers && len(e.Reply) == 3 && e.Reply[1] == 0
}

// calledRoll reports whether an operation has certainly found a waiter that fits, and has
// therefore cut the leases of all resting entries. Otherwise the head would rest. The
// script of a writer that waits for readers may reply like a yield, so that does not
// count.
func (e event) calledRoll() bool {
	return e.Position == 1 && !e.Resting || e.yielded() && (e.Reads || e.Verb != "rwlock.acquire")
}

// confirmedByQueue reports whether an operation on an entry has had a reply from a
// working queue.
func (e event) confirmedByQueue() bool { return len(e.Reply) > 0 && e.Position >= 0 }

// foundNoOthers reports whether an acquire has shown that the queue has no entry other
// than its own.
func (e event) foundNoOthers() bool {
	return strings.HasSuffix(e.Verb, ".acquire") && e.confirmedByQueue() && e.Length == min(e.Position, 1)
}

// A presence is a time in which an attempt or a check may have kept a waiter's entry in
// the queue.
type presence struct {
	span
	op     event
	waiter string // one of waiterTypes
	// abandoned means that this or the next operation on the entry failed, so the entry
	// may have outlived its waiter.
	abandoned bool
}

// presences returns the presences in a lock's queue.
func (a *analysis) presences(lock string) (all []presence) {
	queued := slices.DeleteFunc(slices.Clone(a.ops[lock]), func(op event) bool { return op.Entry == "" })
	slices.SortFunc(queued, func(x, y event) int { return cmp.Compare(x.Call, y.Call) })
	entries := map[string][]event{}
	for _, op := range queued {
		entries[op.Entry] = append(entries[op.Entry], op)
	}
	for _, ops := range entries {
		waiter := waiterType(ops[0]) // only an acquire creates an entry
		for i, op := range ops {
			if op.Verb == verbLeave || op.Position == 0 && !op.Unknown {
				continue
			}
			executed := a.executedBy(op)
			s := presence{span{op.Call, expiredBy(op, executed, queued) + checkInterval}, op, waiter, !op.confirmedByQueue()}
			for _, next := range ops[i+1:] {
				// A check restores no entry, so a removal may overtake it.
				if next.confirmedByQueue() && (next.Call >= executed || op.Verb == verbCheck && next.Position == 0) {
					s.to = min(s.to, next.Time)
					break
				}
				s.abandoned = s.abandoned || !next.confirmedByQueue()
			}
			all = append(all, s)
		}
	}
	return all
}

// expiredBy returns when the lease that op has given its entry ends at the latest. queued
// has all operations on entries of that queue, in the order of their calls. Without them,
// a dead resting waiter would explain a part of every stall for the whole of restLease.
func expiredBy(op event, executed int64, queued []event) int64 {
	if op.confirmedByQueue() && !op.Resting {
		return executed + entryLease
	}
	at := executed + restLease
	first, _ := slices.BinarySearchFunc(queued, executed, func(e event, t int64) int { return cmp.Compare(e.Call, t) })
	for _, other := range queued[first:] {
		switch {
		case other.Call >= at:
			return at
		case other.Entry == op.Entry:
		case other.foundNoOthers():
			return min(at, other.Time)
		case other.calledRoll():
			return min(at, other.Time+rollCallLease)
		}
	}
	return at
}

// executedBy returns when Redis executed an operation at the latest. One without a reply
// may have been held back until the end of a fault.
func (a *analysis) executedBy(op event) int64 {
	at := op.Time
	if op.Unknown {
		for _, f := range a.faults {
			if f.Lock == "" && (f.Worker == "" || f.Worker == op.Worker) && f.Call <= op.Time && f.Time >= op.Call {
				at = max(at, f.Time)
			}
		}
	}
	return at
}

// absences returns the times in which a lock's queue may have had a waiter that could not
// use its turn. faultsByWorker has the times in which a fault affected each worker.
func (a *analysis) absences(lock string, faultsByWorker map[string][]span) (absent []span) {
	byWorker := map[string][]span{}
	for _, s := range a.presences(lock) {
		worker := s.op.Worker
		if s.abandoned {
			byWorker[worker] = append(byWorker[worker], s.span)
			continue
		}
		for _, f := range faultsByWorker[worker] {
			if f.from < s.to && s.from < f.to {
				byWorker[worker] = append(byWorker[worker], span{max(s.from, f.from), min(s.to, f.to)})
			}
		}
		for _, death := range a.deaths[worker] {
			if s.from < death && death < s.to {
				byWorker[worker] = append(byWorker[worker], span{death, s.to})
			}
		}
	}
	for _, spans := range byWorker {
		absent = append(absent, merged(spans)...)
	}
	return absent
}

// absenceDelays returns the parts of a stall that absent waiters explain. Their delays
// run concurrently, and are extended by the time for which the machine froze.
func absenceDelays(stall span, absent, freezes []span) (explained []span) {
	for _, s := range absent {
		if s.to <= stall.from || stall.to <= s.from {
			continue
		}
		left := absentDelay
		for _, quiet := range minus(span{max(s.from, stall.from), s.to}, freezes) {
			d := min(left, quiet.to-quiet.from)
			explained = append(explained, span{quiet.from, quiet.from + d})
			left -= d
		}
	}
	return merged(explained)
}

// machineFreezes returns a.freezes without the freezes that waitersStopped caused, which
// would otherwise explain every stall behind the stopped workers.
func (a *analysis) machineFreezes() (freezes []span) {
	stops := map[string][]span{}
	for _, f := range a.faults {
		if f.What == waitersStopped {
			stops[f.Worker] = append(stops[f.Worker], span{f.Call, f.Time})
		}
	}
	for _, e := range a.events {
		if e.Kind == kindFreeze {
			freezes = append(freezes, minus(freezeSpan(e), stops[e.Worker])...)
		}
	}
	return merged(freezes)
}

// frozenGrants returns the times in which a lock may have belonged to a worker that was
// stopped before its Lock returned.
func (a *analysis) frozenGrants(s lockSide) (taken []span) {
	got := map[string]int64{}
	for _, h := range a.holdsOf(s.lock) {
		got[h.Owner] = h.Time
	}
	for _, f := range a.faults {
		if f.What != waitersStopped {
			continue
		}
		for _, op := range a.ops[s.lock] {
			if op.Worker != f.Worker || !op.mayHaveAcquired() || s.reads && op.Reads ||
				op.Call > f.Time || op.Call+op.Lease < f.Call {
				continue
			}
			if at, ok := got[op.Owner]; !ok || at > f.Call {
				taken = append(taken, span{op.Call, min(f.Time+f.Grace, max(op.Call, f.Call)+op.Lease+50*ms)})
			}
		}
	}
	return taken
}

// queuedWriters returns the times in which a living writer was in a lock's queue. Unlike
// the calls of Lock, they include those of workers that were killed later.
func (a *analysis) queuedWriters(lock string) (queued []span) {
	for _, s := range a.presences(lock) {
		if s.waiter == waiterTypes["rwlock.read"] || s.abandoned {
			continue
		}
		for _, death := range a.deaths[s.op.Worker] {
			if death > s.from {
				s.to = min(s.to, death)
			}
		}
		queued = append(queued, s.span)
	}
	return queued
}

// waiterTypes has the types of waiter in a queue, by the verb of their acquire.
var waiterTypes = map[string]string{
	"rlock.acquire": "plain", "fencedlock.acquire": "fenced", "rwlock.acquire": "write", "rwlock.read": "read",
	"semaphore.acquire": "semaphore", "permits.acquire": "permits",
}

func waiterType(op event) string {
	if op.Reads {
		return waiterTypes["rwlock.read"]
	}
	return waiterTypes[op.Verb]
}
