package demo

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/terminal"
)

// A view is the content of one frame. Who holds the lock is derived only from the
// workers' events, so the lines of a frame cannot contradict each other. Snapshots of
// Redis supply only the remaining lease and the order of the fair queue.
type view struct {
	title       string // the lock and the server
	elapsed     time.Duration
	heading     string // of the current scenario
	description string
	state       string // of the lock
	stateStyle  terminal.Style
	ttl         time.Duration // remaining lease of the holder in state; 0 hides the bar
	lease       time.Duration
	queue       []string // workers in the fair queue, head first
	rows        []workerRow
	statistics  []string
	log         []string
}

// A workerRow is one worker's line in a frame.
type workerRow struct {
	name    string
	pid     int
	status  string
	style   terminal.Style
	entries int
	names   string // the lock names, for a multi lock only
}

// view builds a frame from the current state.
func (c *coordinator) view(now time.Time) view {
	v := view{
		title: fmt.Sprintf("%s on %s", lockTitle(c.kind), c.server.Label), elapsed: now.Sub(c.started),
		heading: c.heading, description: c.description, lease: c.lease, statistics: c.statistics(),
	}
	v.state, v.stateStyle, v.ttl = c.lockState(now)
	if c.kind == fairKind && !c.withoutLock {
		v.queue = c.waitersInOrder()
	}
	for _, w := range c.workers {
		status, stateStyle := w.statusText(now)
		if v.stateStyle == terminal.Red && w.status == eventEntered {
			stateStyle = terminal.Red
		}
		r := workerRow{name: w.name, pid: w.cmd.Process.Pid, status: status, style: stateStyle, entries: w.entries}
		if c.kind == multiKind && (w.status == eventEntered || w.status == eventWaiting) {
			r.names = strings.Join(slices.Sorted(slices.Values(w.names)), "+")
		}
		v.rows = append(v.rows, r)
	}
	return v
}

// lockState describes who holds the lock, and returns that holder's remaining lease.
func (c *coordinator) lockState(now time.Time) (text string, style terminal.Style, ttl time.Duration) {
	var inside []string
	var holder, dead *workerState
	for _, w := range c.workers {
		switch {
		case w.status == eventEntered && !w.section.forced:
			holder, inside = w, append(inside, w.name)
		case w.status == eventExited && w.section != nil && now.Before(w.section.leaseEnd):
			dead = w
		}
	}
	switch {
	case violatesLock(c.kind, inside):
		return fmt.Sprintf("%d WORKERS IN THE CRITICAL SECTION", len(inside)), terminal.Red, 0
	case len(inside) > 1 && c.withoutLock:
		return strings.Join(inside, ", ") + " are in the critical section", terminal.Plain, 0
	case holder != nil && c.withoutLock:
		return holder.name + " is in the critical section", terminal.Plain, 0
	case holder != nil && isShared(c.kind):
		return describeHolders(c.kind, inside), terminal.Green, 0
	case holder != nil:
		return "lock held by " + holder.name, terminal.Green, c.remainingLease(holder.section, now)
	case dead != nil:
		return "still held by killed " + dead.name, terminal.Red, dead.section.leaseEnd.Sub(now)
	}
	return "free", terminal.Dim, 0
}

// remainingLease estimates the remaining lease of sec from the latest snapshot. If the
// snapshot does not include sec yet, it assumes a full lease from the acquisition.
func (c *coordinator) remainingLease(sec *section, now time.Time) time.Duration {
	end := sec.acquired.Add(c.lease)
	if ttl, _ := c.latest.remaining(sec.owner); ttl > 0 {
		end = c.latest.sent.Add(ttl)
	}
	return max(0, end.Sub(now))
}

// waitersInOrder returns the waiting workers in the order of the fair queue in the latest
// snapshot, followed by those that began to wait after it.
func (c *coordinator) waitersInOrder() (names []string) {
	var waiting []*workerState
	for _, w := range c.workers {
		if w.status == eventWaiting {
			waiting = append(waiting, w)
		}
	}
	position := map[string]int{}
	for i, owner := range c.latest.queue {
		position[workerOf(owner)] = i - len(c.latest.queue)
	}
	slices.SortStableFunc(waiting, func(a, b *workerState) int {
		if position[a.name] != position[b.name] {
			return position[a.name] - position[b.name]
		}
		return a.since.Compare(b.since)
	})
	for _, w := range waiting {
		names = append(names, w.name)
	}
	return names
}

// statistics returns the lines with the results so far.
func (c *coordinator) statistics() []string {
	violation, _ := describeViolation(c.kind)
	if c.withoutLock {
		return []string{fmt.Sprintf("%ss: %d", violation, c.history.violations(false))}
	}
	return []string{
		fmt.Sprintf("%ss: %d (without a lock: %d in one second)",
			violation, c.summary.violations, c.summary.baselineViolations),
		c.describeFlow(durations(c.history.handoffs())),
	}
}

// describeFlow describes the handoffs of an exclusive lock, or the peak number of holders
// of a shared one.
func (c *coordinator) describeFlow(handoffs []time.Duration) string {
	if isShared(c.kind) {
		return fmt.Sprintf("peak concurrent holders: %d", c.history.peakHolders)
	}
	return describeHandoffs(handoffs)
}

// statusText returns the text and style of the worker's status column.
func (w *workerState) statusText(now time.Time) (string, terminal.Style) {
	since := seconds(max(0, now.Sub(w.since)))
	switch {
	case w.status == eventEntered && w.section.forced:
		return "LOCK LOST, unaware", terminal.Red
	case w.status == eventEntered:
		return "INSIDE  " + since, terminal.Green
	case w.status == eventWaiting:
		return "waiting " + since, terminal.Yellow
	case w.status == eventUnlocking:
		return "unlocking", terminal.Dim
	case w.status == eventLost:
		return "lock lost, stopping", terminal.Red
	case w.status == eventExited:
		return "killed  " + since + " ago", terminal.Red
	case w.status == "":
		return "starting", terminal.Dim
	}
	return "idle", terminal.Dim
}
