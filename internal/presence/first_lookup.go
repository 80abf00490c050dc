package presence

import (
	"slices"
	"time"
)

// Most requests give up before a scan considers them, so a traced call gets its first lookup
// from a faster timer. Each tick reads a lock once, however many calls wait for it. A call is
// looked up again only if no holder was found, as between two turns.
const (
	// A call is due while its age is between these two.
	firstLookupFrom, firstLookupUntil = 200 * time.Millisecond, 500 * time.Millisecond
	firstLookupTick                   = 100 * time.Millisecond
	// maxFirstLocks excludes a multi lock whose members would be too many reads for each tick.
	maxFirstLocks = 100
)

// scheduleFirstLookup starts the timer unless it is running. p.watched.mu must be held.
func (p *Presence) scheduleFirstLookup(delay time.Duration) {
	if l := &p.watched; l.firstLookup == nil && p.client.Backend.Running.Err() == nil {
		l.firstLookup = time.AfterFunc(delay, p.lookUpNewWaits) // stopped by Stop
	}
}

// lookUpNewWaits starts a lookup for the calls that are due. It skips a backlog, which any
// further work for Redis would prolong.
func (p *Presence) lookUpNewWaits() {
	var due []*Wait
	l, now := &p.watched, time.Now()
	l.mu.Lock()
	l.firstLookup = nil
	for w := l.waits.Back(); w != nil && now.Sub(w.since) < firstLookupUntil; w = w.node.Prev() {
		if !w.needsFirstLookup() {
			continue
		}
		p.scheduleFirstLookup(firstLookupTick)
		// A call that has not found its lock busy is only slow, and could find itself.
		if now.Sub(w.since) >= firstLookupFrom && w.Span.IsWaiting() {
			due = append(due, w)
		}
	}
	l.mu.Unlock()
	if slices.Reverse(due); !p.hasBacklog() { // oldest first
		p.links.start(&p.links.firstTask, due)
	}
}

func (w *Wait) needsFirstLookup() bool {
	return w.isTraced() && len(w.Locks) <= maxFirstLocks && !w.links.found.Load()
}

func (l *waitList) stopFirstLookup() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.firstLookup != nil {
		l.firstLookup.Stop()
	}
}
