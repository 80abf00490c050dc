package main

import (
	"slices"
	"time"
)

// findOverlaps reports conflicting holds that were trusted at the same time. A hold was
// certainly trusted throughout its recorded interval, so there is no tolerance.
func (a *analysis) findOverlaps() {
	locks := map[string][]*holdRecord{}
	for _, h := range a.holds {
		locks[h.Lock] = append(locks[h.Lock], h)
	}
	for lock, holds := range locks {
		var inside []*holdRecord
		for _, h := range holds {
			inside = slices.DeleteFunc(inside, func(before *holdRecord) bool { return before.trustedUntil <= h.Time })
			for _, before := range inside {
				if !h.mayOverlap(before) {
					a.judgeOverlap(lock, before, h)
				}
			}
			if inside = append(inside, h); h.Reads {
				a.stats.MaxReaders = max(a.stats.MaxReaders, len(inside))
			}
		}
	}
}

// mayOverlap reports whether h may begin while an earlier hold lasts: both are reads, or
// h reads under that write hold. findExcessPermits checks semaphores.
func (h *holdRecord) mayOverlap(before *holdRecord) bool {
	return h.Permits > 0 || h.Reads && (before.Reads || h.UnderWrite == before.Hold)
}

func (a *analysis) judgeOverlap(lock string, first, second *holdRecord) {
	d := time.Duration(min(first.trustedUntil, second.trustedUntil) - second.Time)
	if d <= 0 {
		return
	}
	if !a.Lossy {
		a.violate(checkOverlap, lock, second.Time, "%s and %s both held the lock for %v", first.Hold, second.Hold, d)
		return
	}
	// After a data loss, the first holder notices at its next renewal, once it has found
	// the new master. A hold with a fixed lease notices only when the lease expires.
	bound := a.Watchdog/3 + time.Second
	if first.FixedLease {
		bound = time.Duration(first.Lease)
	}
	a.stats.addOverlap(d)
	if d > bound+a.frozenIn(span{second.Time, second.Time + int64(d)}) {
		a.violate(checkBound, lock, second.Time,
			"%s and %s both held the lock for %v, the bound is %v", first.Hold, second.Hold, d, bound)
	}
}

// findExcessPermits reports times at which more permits of a semaphore were trusted than
// exist.
func (a *analysis) findExcessPermits() {
	for _, lock := range a.locksOf("seats:") {
		var inside []*holdRecord
		for _, h := range a.holdsOf(lock) {
			if h.trustedUntil <= h.Time {
				continue
			}
			taken, holds := h.Permits, ""
			var still []*holdRecord
			for _, before := range inside {
				if before.trustedUntil > h.Time {
					still = append(still, before)
					taken += before.Permits
					holds += before.Hold + ", "
				}
			}
			inside = append(still, h)
			a.stats.MaxPermits = max(a.stats.MaxPermits, taken)
			if taken > permitsPerSemaphore {
				a.violate(checkOverlap, lock, h.Time, "%s%s held %d of %d permits", holds, h.Hold,
					taken, permitsPerSemaphore)
			}
		}
	}
}

// findRegisterConflicts reports holders that found a conflicting hold in the register. A
// hold that was lost, or whose process was killed, may legitimately remain there.
func (a *analysis) findRegisterConflicts() {
	for _, e := range a.events {
		if e.Kind != kindConflict {
			continue
		}
		entering, other := a.byID[e.Hold], a.byID[e.What]
		switch {
		case entering == nil || e.Err != "" || entering.lost != 0 && entering.lost <= e.Time: // it knew of its loss
			a.stats.LateEntries++
		case other == nil || other.lost != 0 || other.killed:
			a.stats.LateHolders++ // it stays until it leaves, or forever if it died
		case a.Lossy:
			a.stats.RegisterOverlaps++
		default:
			a.violate(checkRegister, e.Lock, e.Time, "%s found %s in the register", e.Hold, e.What)
		}
	}
}
