package watchdog

import (
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A call is a batch of renewals for one server.
type call struct {
	ops        []script.Op // nil once the call has started
	cost       int
	attempts   []attempt
	onSchedule func(left time.Duration) bool // set before any entry refers to the call
	replied    bool                          // guarded by Watchdog.mu
}

// An attempt identifies the entry, and the generation of that entry, for which an
// operation was sent.
type attempt struct {
	entry      *Entry
	generation uint32
	puts       uint32 // Entry.puts when the attempt began
	isRetry    bool   // it is not the first attempt since the latest Put
}

// isCurrent reports whether the entry is still scheduled in the same generation.
// Watchdog.mu must be held.
func (a attempt) isCurrent() bool { return a.entry.index > 0 && a.entry.generation == a.generation }

// isSuperseded reports whether the attempt is a retry, and its lease has called Put
// since, usually because an earlier attempt got a reply. Watchdog.mu must be held.
func (a attempt) isSuperseded() bool { return a.isRetry && a.entry.puts != a.puts }

// newAttempt returns the attempt for op, which the lease of e has just returned.
//
// A retry or upkeep may wait long to be sent, so newAttempt makes op expire once the
// lease no longer needs it. Otherwise a slow server would have to execute all the retries
// that began while it was working on the first attempt.
func (w *Watchdog) newAttempt(e *Entry, generation uint32, op *script.Op) attempt {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := attempt{entry: e, generation: generation, puts: e.puts, isRetry: e.attempted}
	if !a.isCurrent() { // Renewal has removed the entry, so op is its last operation
		return a
	}
	e.attempted = true
	op.Duplicate = a.isRetry && e.call != nil
	if op.IsRenewal() && !a.isRetry {
		op.MaxYield = time.Duration(e.deadline-w.now()) / yieldDivisor
	}
	if a.isRetry || op.Priority != script.Foreground {
		expired := op.Expired
		op.Expired = func() bool { return w.isObsolete(a) || expired != nil && expired() }
	}
	return a
}

// isObsolete reports whether the attempt need not be sent.
func (w *Watchdog) isObsolete(a attempt) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !a.isCurrent() || a.isSuperseded()
}

// startCall sends c and records it in its entries, so that beginAttempt can check whether
// it is on schedule. The replies may arrive before startCall acquires the mutex. In that
// case it records nothing, because deliverReplies would not clear the references.
func (w *Watchdog) startCall(c *call) {
	ops := c.ops
	c.ops = nil
	c.onSchedule = w.send(ops, func(replies []script.Reply, sent time.Time) { w.deliverReplies(c, replies, sent) })
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.replied {
		return
	}
	for _, a := range c.attempts {
		if a.isCurrent() {
			a.entry.call = c
		}
	}
}

// deliverReplies passes each reply to its lease, unless the entry has been removed since
// the attempt began, or the attempt is a superseded retry that was not sent.
func (w *Watchdog) deliverReplies(c *call, replies []script.Reply, sent time.Time) {
	w.mu.Lock()
	c.replied = true
	w.mu.Unlock()
	for i, a := range c.attempts {
		if lease := w.recipient(c, a, replies[i].Err); lease != nil {
			lease.Renewed(replies[i], sent)
		}
	}
}

// recipient returns the lease that receives the reply to an attempt, or nil if the reply
// must be discarded.
func (w *Watchdog) recipient(c *call, a attempt, err error) Lease {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !a.isCurrent() {
		return nil
	}
	if a.entry.call == c {
		a.entry.call = nil // otherwise the entry keeps the whole call in memory
	}
	if a.isSuperseded() && errors.Is(err, script.ErrExpired) {
		return nil
	}
	return a.entry.lease
}
