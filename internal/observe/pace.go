package observe

import "time"

const (
	paceWindow = time.Second
	// maxMessages is the number of notifications in one window at which a lock is busy.
	maxMessages = 100
	// busyInterval is the pause between two reads of a busy lock.
	busyInterval = 25 * time.Millisecond
	// minChanges is how many reads in one window must find a change for it to stay busy.
	minChanges = 10
)

// A pace decides whether a lock changes so often that an observation polls it instead of
// subscribing. That limits the cost of each observing client to about 40 reads a second
// for a heavily contended lock, and to about 140 for any other.
type pace struct {
	busy   bool
	since  time.Time // the start of the current window
	events int       // in that window: changes if busy, and otherwise notifications
}

// recordMessage counts a notification, and reports whether it makes the lock busy.
func (p *pace) recordMessage(now time.Time) (busy bool) {
	if now.Sub(p.since) >= paceWindow {
		*p = pace{since: now}
	}
	if p.events++; p.events >= maxMessages {
		*p = pace{busy: true, since: now}
	}
	return p.busy
}

// recordChange counts a read that has found a change.
func (p *pace) recordChange() {
	if p.busy {
		p.events++
	}
}

// isBusy reports whether the lock is still busy.
func (p *pace) isBusy(now time.Time) bool {
	if p.busy && now.Sub(p.since) >= paceWindow {
		*p = pace{busy: p.events >= minChanges, since: now}
	}
	return p.busy
}
