package main

import (
	"cmp"
	"slices"
	"strings"
)

// findOvertakenWaiters reports a fair lock's waiters that acquired it after a caller that
// arrived when their queue entry was already confirmed. An entry that was abandoned, or
// whose process was killed or frozen, does not count.
func (a *analysis) findOvertakenWaiters() {
	for _, lock := range sortedKeys(a.ops) {
		if !strings.HasPrefix(lock, "fair") {
			continue
		}
		a.findInversions(lock)
	}
}

// A queuePlace describes a waiter's last queue entry: the earliest time at which it was
// requested, the latest at which it was confirmed, and when it expires without a renewal.
type queuePlace struct{ requested, confirmed, until int64 }

// queuePlaces returns the last queue entry of each of a lock's waiters, by owner.
func (a *analysis) queuePlaces(lock string) map[string]queuePlace {
	granted := map[string]int64{}
	for _, h := range a.holdsOf(lock) {
		granted[h.Owner] = h.Time
	}
	places := map[string]queuePlace{}
	unanswered := map[string][]int64{} // call times since the last timely reply
	ops := slices.Clone(a.ops[lock])
	slices.SortStableFunc(ops, func(x, y event) int { return cmp.Compare(x.Call, y.Call) })
	for _, op := range ops {
		switch {
		case op.Verb != "fairlock.acquire":
		case op.Unknown, granted[op.Owner] != 0 && op.Time > granted[op.Owner]:
			// The reply was lost or late, but the waiter may have been enqueued.
			unanswered[op.Owner] = append(unanswered[op.Owner], op.Call)
		case len(op.Reply) >= 7 && op.Reply[0] >= 0: // not a renewal that found no entry
			p, known := places[op.Owner]
			requested := slices.Min(append(unanswered[op.Owner], op.Call))
			switch {
			case op.Reply[6] == 1: // enqueued, possibly again
				p = queuePlace{op.Call, op.Time, 0}
			case !known: // enqueued by a call whose reply was lost
				p = queuePlace{requested, op.Time, 0}
			case op.Time > p.until: // it may have expired, and been restored by such a call
				p.confirmed = op.Time
			}
			p.until = max(p.until, op.Call+int64(waiterLease))
			places[op.Owner] = p
			delete(unanswered, op.Owner)
		}
	}
	return places
}

// findInversions compares each grant with the queue entries that were confirmed before
// its own was requested.
func (a *analysis) findInversions(lock string) {
	places := a.queuePlaces(lock)
	holds := a.holdsOf(lock)
	for i, h := range holds {
		own, ok := places[h.Owner]
		if !ok {
			continue
		}
		for _, later := range holds[i+1:] {
			if p, ok := places[later.Owner]; ok && p.confirmed < own.requested {
				a.stats.Inversions++
				a.violate(checkOrder, lock, h.Time,
					"%s overtook %s, whose queue entry was confirmed before the former arrived", h.Hold, later.Hold)
			}
		}
	}
}
