package demo

import (
	"slices"
	"time"
)

// An outcome is how a critical section ended.
type outcome int

const (
	inProgress    outcome = iota // it has not ended yet
	endedByUnlock                // the worker held the lock until it unlocked
	endedByLoss                  // Unlock reported that the hold was lost
	endedByKill                  // the process was killed inside the critical section
)

// A section is one execution of the critical section by one worker.
type section struct {
	id, worker, owner string

	requested time.Time // when the worker requested the lock
	acquired  time.Time // when Lock returned
	released  time.Time // when the worker called Unlock; zero until then
	lastValid time.Time // when the worker last saw that its hold was valid

	outcome  outcome
	forced   bool      // the coordinator force-unlocked the lock
	leaseEnd time.Time // if killed, when the lock (or its first key) expires
	keys     int       // if killed, how many keys the worker held
}

// An overlap is a pair of sections that were in the occupancy set at the same time. The
// earlier one is identified by its ID, because its event may not have arrived yet.
type overlap struct {
	earlier string
	later   *section
}

// A verdict is the classification of an overlap.
type verdict int

const (
	undecided      verdict = iota // the earlier section has not ended
	harmless                      // the earlier worker had already stopped relying on the lock
	lossUndetected                // the earlier worker had not yet detected a force-unlock
	violation                     // both workers relied on the lock at the same time
)

// A history records every critical section and classifies their overlaps.
type history struct {
	sections      []*section // in order of acquisition
	byID          map[string]*section
	overlaps      []overlap
	othersAllowed int                // how many others may be inside with a holder
	peakHolders   int                // most legitimate holders at the same time
	adjacent      map[[2]string]bool // pairs of owners seen adjacent in the fair queue
}

func newHistory() *history {
	return &history{byID: map[string]*section{}, adjacent: map[[2]string]bool{}}
}

// historyFor returns an empty history with the rules of a lock type.
func historyFor(kind string) *history {
	h := newHistory()
	h.othersAllowed = othersAllowed(kind)
	return h
}

// recordQueue records each pair of adjacent owners in a snapshot of the fair queue.
func (h *history) recordQueue(owners []string) {
	for i := range len(owners) - 1 {
		h.adjacent[[2]string{owners[i], owners[i+1]}] = true
	}
}

// checkQueueOrder counts the adjacent pairs in which both owners acquired the lock, and
// the inversions, which are the pairs that acquired it in reverse order. Checking
// adjacent pairs is enough, because any departure from FIFO order inverts at least one of
// them.
func (h *history) checkQueueOrder() (pairs, inversions int) {
	granted := map[string]time.Time{}
	for _, sec := range h.sections {
		granted[sec.owner] = sec.acquired
	}
	for pair := range h.adjacent {
		first, firstGranted := granted[pair[0]]
		second, secondGranted := granted[pair[1]]
		if !firstGranted || !secondGranted {
			continue // one of them stopped waiting or died
		}
		pairs++
		if second.Before(first) {
			inversions++
		}
	}
	return pairs, inversions
}

// record adds a section, and an overlap with each section that it found inside. Events
// can arrive out of order, so it inserts the section by acquisition time.
func (h *history) record(sec *section, inside []string) {
	after := len(h.sections)
	for after > 0 && h.sections[after-1].acquired.After(sec.acquired) {
		after--
	}
	h.sections = slices.Insert(h.sections, after, sec)
	h.byID[sec.id] = sec
	for _, other := range inside {
		h.overlaps = append(h.overlaps, overlap{other, sec})
	}
}

// previous returns the section that acquired the lock just before sec, or nil.
func (h *history) previous(sec *section) *section {
	if i := slices.Index(h.sections, sec); i > 0 {
		return h.sections[i-1]
	}
	return nil
}

// classify decides whether an overlap violates mutual exclusion, based on how the earlier
// section ended.
//
// A worker that unlocked normally relied on the lock throughout, so any overlap with it
// is a violation. A worker that lost its hold may be slow to leave, which is harmless if
// it knew of the loss. What counts is the last time the library reported its hold as
// valid. A killed worker does no more work, but no other worker may acquire its lock
// until the lease expires. It stays in the occupancy set until then, so that an early
// acquisition is detected.
func (h *history) classify(o overlap) verdict {
	const rounding = 2 * time.Millisecond // Redis reports TTLs in whole milliseconds
	earlier := h.byID[o.earlier]
	switch {
	case earlier == nil || earlier.outcome == inProgress:
		return undecided
	case earlier.outcome == endedByKill && o.later.acquired.Before(earlier.leaseEnd.Add(-rounding)):
		return violation
	case earlier.outcome == endedByKill:
		return harmless
	case earlier.outcome == endedByUnlock:
		return violation
	case !earlier.lastValid.After(o.later.acquired):
		return harmless
	case earlier.forced:
		return lossUndetected
	}
	return violation
}

// violations counts the overlaps that the lock should have prevented. If final is set,
// undecided overlaps count too, since no later event can explain them. Each section is
// allowed othersAllowed overlaps.
func (h *history) violations(final bool) (n int) {
	conflicts := map[*section]int{}
	for _, o := range h.overlaps {
		if v := h.classify(o); v == violation || final && v == undecided {
			conflicts[o.later]++
		}
	}
	for _, others := range conflicts {
		n += max(0, others-h.othersAllowed)
	}
	return n
}

// undetectedOverlap returns how long the force-unlocked section sec continued to rely on
// the lock after another worker had acquired it.
func (h *history) undetectedOverlap(sec *section) (longest time.Duration) {
	for _, o := range h.overlaps {
		if o.earlier == sec.id && h.classify(o) == lossUndetected {
			longest = max(longest, sec.lastValid.Sub(o.later.acquired))
		}
	}
	return longest
}
