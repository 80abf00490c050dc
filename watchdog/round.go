package watchdog

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

const (
	// maxCallCost is the cost at which a call is full. A typical renewal costs 1; see
	// script.CostOf.
	maxCallCost = 100
	// maxSlack limits how early a renewal may be sent.
	maxSlack = 5 * time.Millisecond
	// minRetryInterval is the minimum time between two attempts for one entry.
	minRetryInterval = time.Millisecond
	// yieldDivisor divides the time until the deadline to give the Op.MaxYield of a
	// renewal. The rest of that time remains for the reply and for retries.
	yieldDivisor = 8
	// chunkSize is the maximum number of entries that are renewed between two checks for
	// passed deadlines, or collected without releasing the mutex.
	chunkSize = 1000
)

// run is the watchdog's goroutine. It sleeps until the earliest entry is due and then
// processes all due entries. It returns after Close.
func (w *Watchdog) run() {
	defer close(w.stopped)
	// A timer that is already due can crash the race detector; see internal/redistest.
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		for due := w.collect(nil); len(due) > 0; {
			due = w.runRound(due)
		}
		w.resetTimer(timer)
		select {
		case <-timer.C:
		case <-w.wake: // an entry is due before the timer would fire
		case <-w.stop:
			return
		}
	}
}

// resetTimer sets the timer for the earliest entry. It never postpones a wakeAt that is
// still in the future. A lock that is acquired and released repeatedly therefore causes
// one wake-up in that whole period, not one per acquisition.
//
// A Put may run after the mutex is released and before the timer is reset. It sees the
// new wakeAt, so if its entry is due earlier it signals the goroutine, which then resets
// the timer again.
func (w *Watchdog) resetTimer(timer *time.Timer) {
	w.mu.Lock()
	next := never
	if w.heap.size > 0 {
		next = w.heap.node(0).at
	}
	if w.wakeAt > w.now() {
		next = min(next, w.wakeAt)
	}
	w.wakeAt = next
	w.mu.Unlock()
	if next == never {
		timer.Stop()
		return
	}
	timer.Reset(time.Duration(next - w.now()))
}

// A renewal is an entry that has been collected for a round, with its deadline at that
// time.
type renewal struct {
	entry    *Entry
	deadline instant
}

// collect calls Lapsed on every lease whose deadline has passed, and appends to due the
// entries that must be renewed now.
func (w *Watchdog) collect(due []renewal) []renewal {
	for now := w.now(); ; {
		// A large allocation may have to assist the garbage collector for a long time, which
		// under the mutex would delay every acquire.
		due = slices.Grow(due, 1)
		more, lapsed := w.takeDue(now, &due)
		if lapsed != nil {
			lapsed.Lapsed()
		}
		if !more {
			return due
		}
	}
}

// takeDue appends the entries that must be renewed by now to due. It stops after
// chunkSize entries, when due is full, or at the first lease whose deadline has passed,
// which it removes and returns. The result more reports whether further entries may be
// due.
//
// If both times of an entry have passed, the deadline takes priority. A renewal is
// collected early only if another one has already been collected.
func (w *Watchdog) takeDue(now instant, due *[]renewal) (more bool, lapsed Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for range min(chunkSize, cap(*due)-len(*due)) {
		if w.heap.size == 0 {
			return false, nil
		}
		e := w.heap.node(0).entry
		switch {
		case e.deadline <= now:
			lapsed = e.lease
			w.remove(e)
			return true, lapsed
		case e.renewAt <= now, len(*due) > 0 && e.renewAt-e.slack() <= now:
			*due = append(*due, renewal{e, e.deadline})
			e.renewAt = collected
			w.heap.fix(e)
		default:
			return false, nil
		}
	}
	return true, nil
}

// runRound sends the due renewals in deadline order and returns those that became due in
// the meantime. It calls collect after each chunk, so that a large round does not delay
// the report of a passed deadline.
func (w *Watchdog) runRound(due []renewal) (later []renewal) {
	slices.SortFunc(due, func(a, b renewal) int { return cmp.Compare(a.deadline, b.deadline) })
	for chunk := range slices.Chunk(due, chunkSize) {
		w.renew(chunk)
		later = w.collect(later)
	}
	return later
}

// renew groups the renewals into calls by server and sends them. Those that wait for
// replicas get their own calls, as do upkeep and duplicates, so that none of them delays
// the others.
func (w *Watchdog) renew(due []renewal) {
	var calls []*call // ordered by their earliest deadline
	type group struct {
		server    string
		confirmed bool
		priority  script.Priority
		duplicate bool
	}
	open := map[group]*call{}
	for _, r := range due {
		lease, generation, ok := w.beginAttempt(r.entry)
		if !ok {
			continue
		}
		op := lease.Renewal()
		if len(op.Keys) == 0 {
			continue
		}
		a := w.newAttempt(r.entry, generation, &op)
		g := group{w.serverOf(op.Keys[0]), op.NeedsConfirmation(), op.Priority, op.Duplicate}
		c := open[g]
		if c == nil {
			c = &call{}
			open[g] = c
			calls = append(calls, c)
		}
		c.ops = append(c.ops, op)
		c.attempts = append(c.attempts, a)
		if c.cost += script.CostOf(c.ops[len(c.ops)-1:]); c.cost >= maxCallCost {
			w.startCall(c)
			delete(open, g)
		}
	}
	for _, c := range calls {
		if c.ops != nil {
			w.startCall(c)
		}
	}
}

// beginAttempt schedules the next retry of a collected entry and reports whether to send
// an attempt now. It returns false if the entry was removed or rescheduled after it was
// collected, if its deadline has passed, or if the previous attempt is on schedule.
func (w *Watchdog) beginAttempt(e *Entry) (lease Lease, generation uint32, ok bool) {
	w.mu.Lock()
	now := w.now() // read again: the process may have been paused since collect
	if e.renewAt != collected || e.deadline <= now {
		w.mu.Unlock()
		return nil, 0, false
	}
	e.renewAt = now + instant(max(e.retry, minRetryInterval))
	w.heap.fix(e)
	lease, generation, latest, left := e.lease, e.generation, e.call, time.Duration(e.deadline-now)
	w.mu.Unlock()
	return lease, generation, latest == nil || !latest.onSchedule(left)
}
