package multilock

import (
	"slices"
	"sync"

	"github.com/holdfast-go/holdfast/internal/engine"
)

// This file keeps the calls of a peak from all collecting.
//
// A call that collects leaves members idle. If all overdue calls did so, throughput would
// fall to that of nested locks, which would keep all calls overdue. A call therefore
// collects later the more rivals it has: other waiting calls of its client that need the
// same member. Calls of at most half its size do not count, because their members are free
// at once far more often, and they would starve it.

// turnsPerRival is how many turns a call passes on for each rival before it collects.
const turnsPerRival = 4

// waitingCalls records which locks of one client are members of waiting multi locks.
type waitingCalls struct {
	mu    sync.Mutex
	sizes map[string][]int // by key, the number of members of each call, sorted
}

func (w *waitingCalls) add(key string, size int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sizes == nil {
		w.sizes = map[string][]int{}
	}
	end, _ := slices.BinarySearch(w.sizes[key], size+1)
	w.sizes[key] = slices.Insert(w.sizes[key], end, size)
}

func (w *waitingCalls) remove(key string, size int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	end, _ := slices.BinarySearch(w.sizes[key], size+1)
	if w.sizes[key] = slices.Delete(w.sizes[key], end-1, end); len(w.sizes[key]) == 0 {
		delete(w.sizes, key)
	}
	if len(w.sizes) == 0 {
		w.sizes = nil // a map never shrinks
	}
}

// rivals returns the number of rivals of a call that has been added.
func (w *waitingCalls) rivals(key string, size int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	small, _ := slices.BinarySearch(w.sizes[key], size/2+1)
	return len(w.sizes[key]) - small - 1
}

// waitingCalls returns the record of a single lock's client, and the lock's key in it.
func (m *member) waitingCalls() (calls *waitingCalls, key string) {
	l := m.claim.Lock
	return engine.StateOf[waitingCalls](engine.EngineOf(l)), engine.ResourceOf(l).Key
}

func (a *acquisition) joinRivals() {
	for _, m := range a.singles {
		calls, key := m.waitingCalls()
		calls.add(key, len(a.members))
	}
}

func (a *acquisition) leaveRivals() {
	for _, m := range a.singles {
		calls, key := m.waitingCalls()
		calls.remove(key, len(a.members))
	}
}

// yieldsToRivals reports whether an overdue call waits for another turn at blocker instead
// of collecting. At a fair or quorum lock, passing turns on is too expensive for that.
func (a *acquisition) yieldsToRivals(blocker *member) bool {
	if blocker.quorum != nil || blocker.isFair() {
		return false
	}
	calls, key := blocker.waitingCalls()
	return a.turns < turnsPerRival*calls.rivals(key, len(a.members))
}
