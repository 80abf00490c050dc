package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A workerState is what the coordinator knows about one worker.
type workerState struct {
	*process
	status    string    // kind of its latest event, ignoring eventUnlocked
	since     time.Time // time of that event
	names     []string  // the lock names that it holds or is waiting for
	busy      bool      // it has not finished its current job
	killed    bool
	section   *section // its current or most recent critical section
	requested bool     // it has requested the lock during its current job
	entries   int
}

// A coordinator runs the scenarios and tracks the workers' state. It runs in a single
// goroutine and needs no locking: it handles events and snapshots only while a scenario
// is blocked in waitUntil.
type coordinator struct {
	started      time.Time
	server       *server
	kind         string // the lock type
	lease        time.Duration
	out          output
	lock         locker // a holdfast.Lock in every demo that has a force-unlock scenario
	occupancy    *occupancySet
	takeSnapshot func(context.Context) snapshot
	events       <-chan event
	snapshots    <-chan snapshot

	workers     []*workerState
	history     *history
	latest      snapshot // the latest successful snapshot
	heading     string   // of the current scenario
	description string
	scenarios   []scenario
	summary     summary
	withoutLock bool  // the current scenario runs without a lock
	quiet       bool  // do not log individual acquisitions
	logRenewals bool  // count and log lease renewals
	snapshotErr error // error of the latest snapshot, if it failed
	failure     error
}

// waitUntil handles events and snapshots and redraws the screen until cond is true. It
// returns an error if limit passes first, ctx is canceled or a worker fails. The argument
// what describes cond in the timeout error.
func (c *coordinator) waitUntil(ctx context.Context, limit time.Duration, what string, cond func() bool) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	frame := time.NewTicker(2 * pollInterval)
	defer frame.Stop()
	for !cond() {
		select {
		case e := <-c.events:
			c.handleEvent(e)
		case snap := <-c.snapshots:
			c.handleSnapshot(snap)
			c.out.draw(c.view(time.Now()))
			frame.Reset(2 * pollInterval)
		case <-frame.C: // keep drawing while Redis is slow to reply
			c.out.draw(c.view(time.Now()))
		case <-timer.C:
			return errors.Join(fmt.Errorf("%s: timed out after %v waiting for %s", c.heading, limit, what), c.snapshotErr)
		case <-ctx.Done():
			return ctx.Err()
		}
		if c.failure != nil {
			return c.failure
		}
	}
	return nil
}

// pause keeps handling events and drawing for d.
func (c *coordinator) pause(ctx context.Context, d time.Duration) error {
	end := time.Now().Add(d)
	return c.waitUntil(ctx, d+time.Minute, "a pause to end", func() bool { return !time.Now().Before(end) })
}

// sendJob sends a job to each of the workers, which must be idle.
func (c *coordinator) sendJob(j job, workers ...*workerState) error {
	for _, w := range workers {
		w.busy, w.requested = true, false
		if err := writeLine(w.stdin, j); err != nil {
			return fmt.Errorf("send a job to %s: %w", w.name, err)
		}
	}
	return nil
}

// waitTimeout is how long a scenario waits for the workers before the demo fails.
const waitTimeout = 30 * time.Second

// waitForStatus waits until each of the workers has the given status.
func (c *coordinator) waitForStatus(ctx context.Context, status string, workers ...*workerState) error {
	return c.waitUntil(ctx, waitTimeout, fmt.Sprintf("the workers to report %q", status), func() bool {
		return !slices.ContainsFunc(workers, func(w *workerState) bool { return w.status != status })
	})
}

// waitForJobs waits until every live worker has finished its job.
func (c *coordinator) waitForJobs(ctx context.Context) error {
	return c.waitUntil(ctx, waitTimeout, "the workers to finish their jobs", func() bool {
		return !slices.ContainsFunc(c.workers, func(w *workerState) bool { return w.busy && !w.killed })
	})
}

// liveWorkersExcept returns the workers that have not been killed, except for excluded,
// which may be nil.
func (c *coordinator) liveWorkersExcept(excluded *workerState) []*workerState {
	return slices.DeleteFunc(slices.Clone(c.workers), func(w *workerState) bool { return w.killed || w == excluded })
}

// handleEvent updates the state from one worker event.
func (c *coordinator) handleEvent(e event) {
	i := slices.IndexFunc(c.workers, func(w *workerState) bool { return w.name == e.Worker })
	if i < 0 {
		c.failure = errors.New(e.Text)
		return
	}
	w := c.workers[i]
	switch e.Kind {
	case eventFailed:
		c.failure = fmt.Errorf("%s: %s", w.name, e.Text)
		return
	case eventExited:
		if !w.killed && c.failure == nil {
			c.failure = fmt.Errorf("%s exited unexpectedly: %s", w.name, e.Text)
		}
		return
	}
	if w.killed {
		return // the event was sent before the worker was killed
	}
	switch e.Kind {
	case eventWaiting:
		w.requested, w.names = true, e.Names
	case eventEntered:
		c.handleEntered(w, e)
	case eventLost:
		c.handleLost(w, e)
	case eventUnlocking:
		w.section.released, w.section.lastValid = e.At, e.LastValid
	case eventUnlocked:
		c.handleUnlocked(w, e)
	case eventIdle:
		w.busy = false
	}
	if e.Kind != eventUnlocked {
		w.status, w.since = e.Kind, e.At
	}
}

func (c *coordinator) handleEntered(w *workerState, e event) {
	sec := &section{id: e.Section, worker: w.name, owner: e.Owner, requested: w.since, acquired: e.At}
	w.section = sec
	w.entries++
	c.history.record(sec, conflicting(c.kind, w.name, e.Inside))
	before := c.history.previous(sec)
	if n := c.countOthersInside(w) + 1; n == 1 || isShared(c.kind) {
		c.history.peakHolders = max(c.history.peakHolders, n)
	}
	if t := c.summary.kill; t != nil && t.to == "" && c.countOthersInside(w) >= othersAllowed(c.kind) {
		t.to, t.took = w.name, sec.acquired.Sub(t.at)
		c.logf("%s got %s %s after the kill, %s after expiry", w.name, heldBy(c.kind, w.name),
			seconds(t.took), millis(sec.acquired.Sub(t.section.leaseEnd)))
		return
	}
	if t := c.summary.force; t != nil && t.to == "" {
		t.to, t.took = w.name, sec.acquired.Sub(t.at)
		c.logf("%s got %s %s after ForceUnlock; %s is unaware",
			w.name, heldBy(c.kind, w.name), millis(t.took), t.from)
		return
	}
	if !c.quiet {
		c.logf("%s got %s %s", w.name, heldBy(c.kind, w.name), c.describeAcquisition(before, sec))
	}
}

// countOthersInside counts the workers other than w that are in the critical section and
// have been neither killed nor force-unlocked.
func (c *coordinator) countOthersInside(w *workerState) (n int) {
	for _, other := range c.workers {
		if other != w && !other.killed && other.status == eventEntered && !other.section.forced {
			n++
		}
	}
	return n
}

// describeAcquisition describes for the log how sec acquired the lock. before is the
// previous section, or nil.
func (c *coordinator) describeAcquisition(before, sec *section) string {
	if isShared(c.kind) {
		return "after waiting " + millis(sec.acquired.Sub(sec.requested))
	}
	if before == nil {
		return "while it was free"
	}
	if isHandoff(before, sec) {
		return fmt.Sprintf("%s after %s unlocked (waited %s)",
			millis(sec.acquired.Sub(before.released)), before.worker, millis(sec.acquired.Sub(sec.requested)))
	}
	woken := func(w *workerState) bool {
		return w.status == eventWaiting && w.section != sec && w.since.Before(before.released)
	}
	if slices.ContainsFunc(c.workers, woken) {
		return "ahead of the waiting workers"
	}
	return "while it was free"
}

func (c *coordinator) handleLost(w *workerState, e event) {
	if !w.section.forced {
		c.logf("%s lost its lock unexpectedly: %s", w.name, e.Text)
		return
	}
	c.summary.lossDetected = e.At.Sub(c.summary.force.at)
	c.logf("%s detected the loss after %s (%s)", w.name, millis(c.summary.lossDetected), e.Text)
}

func (c *coordinator) handleUnlocked(w *workerState, e event) {
	w.section.outcome = endedByUnlock
	if e.Lost {
		w.section.outcome = endedByLoss
		if !w.section.forced {
			c.summary.unexpectedLosses++
		}
	}
	if n := c.history.violations(false); !c.withoutLock && n > c.summary.violations {
		c.summary.violations = n
		c.logf("VIOLATION: %s overlapped with another worker", w.name)
	}
}

// handleSnapshot records the queue and the leases in a snapshot. After a failed snapshot,
// the previous one stays current.
func (c *coordinator) handleSnapshot(snap snapshot) {
	if c.snapshotErr = snap.err; snap.err != nil {
		return
	}
	last := c.latest
	c.latest = snap
	c.history.recordQueue(snap.queue)
	for _, w := range c.workers {
		if w.section != nil {
			c.trackLease(w, last)
		}
	}
}

// trackLease compares a worker's lease in the latest snapshot with the previous one. If
// the same owner has a longer lease, the lease was renewed.
func (c *coordinator) trackLease(w *workerState, previous snapshot) {
	before, _ := previous.remaining(w.section.owner)
	ttl, keys := c.latest.remaining(w.section.owner)
	switch {
	case before == 0 || ttl == 0:
	case w.section.outcome == endedByKill:
		// A renewal that the worker sent just before it was killed may have arrived
		// since, and extends the lease. Once the first of its keys has expired, however,
		// other workers may acquire the lock, so the remaining keys are ignored.
		if keys >= w.section.keys {
			w.section.leaseEnd = later(w.section.leaseEnd, c.latest.sent.Add(ttl))
		}
	// An increase below a tenth of the lease can be measurement error, because a snapshot
	// reads the keys one after another.
	case c.logRenewals && w.status == eventEntered && ttl > before+c.lease/10:
		c.summary.renewals++
		c.logf("watchdog renewed %s's lease (TTL %s -> %s)", w.name, seconds(before), seconds(ttl))
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (c *coordinator) logf(format string, args ...any) {
	c.out.logLine(time.Since(c.started), fmt.Sprintf(format, args...))
}
