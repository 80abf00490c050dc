package demo

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

// A summary holds the results of a run.
type summary struct {
	kind               string
	workers            int
	baselineViolations int // violations in the scenario without a lock
	sections           int // this and the following fields cover the scenarios with a lock
	handoffs           []time.Duration
	peakHolders        int // most legitimate holders at the same time
	overtaken          int
	longHold           time.Duration
	renewals           int
	lease              time.Duration
	kill               *takeover
	force              *takeover
	// How long the force-unlocked worker overlapped the next holder.
	forcedOverlap time.Duration
	// From the force-unlock until the hold's context was canceled.
	lossDetected     time.Duration
	unexpectedLosses int // holds lost without a force-unlock
	violations       int

	outage                 *outage
	queuePairs, inversions int // see history.checkQueueOrder
}

// An outage records which server of a quorum lock was killed, and the number of
// acquisitions in that scenario before and after the kill.
type outage struct{ server, before, after int }

// A takeover records how the lock passed to the next worker after its holder was killed
// or force-unlocked.
type takeover struct {
	from, to  string
	section   *section      // of the killed worker
	at        time.Time     // time of the kill or the force-unlock
	took      time.Duration // from then until the next holder's Lock returned
	leaseLeft time.Duration // remaining lease at the time of the kill
}

// summaryWidth is the width of a standard terminal, in columns.
const summaryWidth = 80

// String formats the summary for a reader who is new to holdfast.
func (s summary) String() string {
	lines := []string{"What you saw", ""}
	add := func(text string) { lines = append(lines, wrap(text, summaryWidth)...) }
	crowd, _ := describeViolation(s.kind)
	add(fmt.Sprintf("  %-14s %s %s in a second", "without a lock", crowd, times(s.baselineViolations)))
	add(fmt.Sprintf("  %-14s %s, in %s of %d processes", "with the lock", s.verdict(), cli.Plural(s.sections, "visit"), s.workers))
	for _, r := range s.rows() {
		if r.text != "" {
			add(fmt.Sprintf("  %-14s %s", r.name, r.text))
		}
	}
	if s.violations == 0 && s.inversions == 0 {
		lines = append(lines, "", fmt.Sprintf(nextSteps, exampleSetup+exampleCall(s.kind)))
	}
	return strings.Join(lines, "\n")
}

func (s summary) verdict() string {
	if s.violations > 0 {
		return "THE LOCK IS BROKEN: two relied on it at once " + times(s.violations)
	}
	return "never"
}

// A summaryRow is one labeled result. A row with empty text is omitted.
type summaryRow struct{ name, text string }

func (s summary) rows() []summaryRow {
	return []summaryRow{
		{"handing on", s.handoffLatency()},
		{"who is next", s.grantOrder()},
		{"together", s.concurrency()},
		{"a long job", s.longJob()},
		{"a dead server", s.serverFailure()},
		{"kill -9", s.holderCrash()},
		{"force-unlock", s.forceUnlock()},
		{"locks lost", s.lostLocks()},
	}
}

func (s summary) handoffLatency() string {
	if len(s.handoffs) == 0 {
		return ""
	}
	return fmt.Sprintf("%s a worker unlocked and one that waited got the lock: half of them within %s, 99 of 100 within %s",
		times(len(s.handoffs)), millis(percentile(s.handoffs, 50)), millis(percentile(s.handoffs, 99)))
}

// grantOrder describes the order in which waiters acquired the lock, and what the lock
// type guarantees about it.
func (s summary) grantOrder() string {
	switch {
	case s.kind == fairKind && s.inversions > 0:
		return fmt.Sprintf("THE QUEUE IS BROKEN: %s two neighbours in it got the lock the other way round", times(s.inversions))
	case s.kind == fairKind:
		return fmt.Sprintf("always the first in the queue (%s of neighbours were watched)", cli.Plural(s.queuePairs, "pair"))
	case s.kind == plainKind:
		return fmt.Sprintf("%s a newcomer got the lock before those who waited. A plain lock allows that, and is faster for it. "+
			"Where nobody may be passed, take a fair lock: see it with --kind fair", times(s.overtaken))
	}
	return ""
}

func (s summary) concurrency() string {
	switch s.kind {
	case rwKind:
		return fmt.Sprintf("up to %d read at once. A reader that comes while a writer waits lets it go first", s.peakHolders)
	case semaphoreKind:
		return fmt.Sprintf("up to %d had one of the %d permits at once", s.peakHolders, permits)
	}
	return ""
}

func (s summary) longJob() string {
	if s.longHold == 0 {
		return ""
	}
	return fmt.Sprintf("%s of work on a lease of %s, which was renewed %s", seconds(s.longHold), seconds(s.lease), times(s.renewals))
}

func (s summary) serverFailure() string {
	o := s.outage
	if o == nil {
		return ""
	}
	return fmt.Sprintf("%s in the second before server %d of %d was killed, %d in the second after",
		cli.Plural(o.before, "visit"), o.server, quorumServers, o.after)
}

func (s summary) holderCrash() string {
	k := s.kill
	if k == nil {
		return ""
	}
	return fmt.Sprintf("%s died with the lock; its lease ended %s later, and %s had the lock after %s",
		k.from, seconds(k.leaseLeft), k.to, seconds(k.took))
}

func (s summary) forceUnlock() string {
	f := s.force
	if f == nil {
		return ""
	}
	return fmt.Sprintf("%s had the lock after %s. %s was told after %s; both were at work for %s",
		f.to, millis(f.took), f.from, millis(s.lossDetected), millis(s.forcedOverlap))
}

func (s summary) lostLocks() string {
	if s.unexpectedLosses == 0 {
		return ""
	}
	return fmt.Sprintf("%s, though nobody forced it: this machine or Redis stood still for longer than a lease", times(s.unexpectedLosses))
}

// nextSteps tells the user how to use the library. Its argument is the example code.
const nextSteps = `Now in your program

  go mod edit -replace github.com/holdfast-go/holdfast=<path of your clone>
  go mod edit -require github.com/holdfast-go/holdfast@v0.0.0

%s

  Then run "go mod tidy". README.md in the clone links to the documentation.`

// exampleSetup and exampleCalls make up the example code. summary_test.go checks that
// they compile.
const exampleSetup = `  rdb := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
  client, err := holdfast.New(rdb)
`

var exampleCalls = map[string]string{
	plainKind:     `client.RLock("lock:orders").Do(ctx, work) // one process at a time`,
	fairKind:      `client.FairLock("lock:orders").Do(ctx, work) // one after the other`,
	rwKind:        `client.ReadWriteLock("lock:orders").ReadLock().Do(ctx, work) // or WriteLock()`,
	semaphoreKind: `client.Semaphore("semaphore:orders", holdfast.WithInitialPermits(2)).Do(ctx, 1, work)`,
}

func exampleCall(kind string) string {
	line, ok := exampleCalls[kind]
	if !ok {
		line = exampleCalls[plainKind]
	}
	return "  err = " + line
}
