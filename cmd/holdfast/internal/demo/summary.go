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
	lines := []string{"Summary", ""}
	for _, r := range s.rows() {
		if r.text != "" {
			lines = append(lines, wrap(fmt.Sprintf("  %-14s  %s", r.name, r.text), summaryWidth)...)
		}
	}
	if s.violations == 0 && s.inversions == 0 {
		lines = append(lines, "", fmt.Sprintf(nextSteps, exampleSetup+exampleCall(s.kind)))
	}
	return strings.Join(lines, "\n")
}

func (s summary) withoutLock() string {
	violation, meaning := describeViolation(s.kind)
	return fmt.Sprintf("%s in one second (%s)", cli.Plural(s.baselineViolations, violation), meaning)
}

func (s summary) withLock() string {
	result := "no violations"
	if s.violations > 0 {
		result = "THE LOCK IS BROKEN: " + cli.Plural(s.violations, "violation")
	}
	return fmt.Sprintf("%s in %s by %d processes", result, acquisitions(s.sections), s.workers)
}

// A summaryRow is one labeled result. A row with empty text is omitted.
type summaryRow struct{ name, text string }

func (s summary) rows() []summaryRow {
	return []summaryRow{
		{"without a lock", s.withoutLock()},
		{"with the lock", s.withLock()},
		{"handoff", s.handoffLatency()},
		{"fairness", s.grantOrder()},
		{"concurrency", s.concurrency()},
		{"lease renewal", s.longJob()},
		{"server failure", s.serverFailure()},
		{"holder crash", s.holderCrash()},
		{"force-unlock", s.forceUnlock()},
		{"lost locks", s.lostLocks()},
	}
}

func (s summary) handoffLatency() string {
	if len(s.handoffs) == 0 {
		return ""
	}
	return fmt.Sprintf("the lock passed to a waiting worker %s; handoff latency: median %s, 99th percentile %s",
		times(len(s.handoffs)), millis(percentile(s.handoffs, 50)), millis(percentile(s.handoffs, 99)))
}

// grantOrder describes the order in which waiters acquired the lock, and what the lock
// type guarantees about it.
func (s summary) grantOrder() string {
	switch {
	case s.kind == fairKind && s.inversions > 0:
		return fmt.Sprintf("THE QUEUE IS BROKEN: %s of adjacent waiters got the lock out of order",
			cli.Plural(s.inversions, "pair"))
	case s.kind == fairKind:
		return fmt.Sprintf("always granted in FIFO order (%s of adjacent waiters checked)",
			cli.Plural(s.queuePairs, "pair"))
	case s.kind == plainKind:
		return fmt.Sprintf("a new request overtook a waiting worker %s. Waiters for an RLock take turns, "+
			"but can be overtaken in a few cases. For strict FIFO order, use a fair lock (--kind fair).", times(s.overtaken))
	}
	return ""
}

func (s summary) concurrency() string {
	switch s.kind {
	case rwKind:
		return fmt.Sprintf("up to %d concurrent readers; a waiting writer has priority over new readers",
			s.peakHolders)
	case semaphoreKind:
		return fmt.Sprintf("up to %d of the %d permits were held at the same time", s.peakHolders, permits)
	}
	return ""
}

func (s summary) longJob() string {
	if s.longHold == 0 {
		return ""
	}
	return fmt.Sprintf("a %s job kept its %s lease through %s",
		seconds(s.longHold), seconds(s.lease), cli.Plural(s.renewals, "renewal"))
}

func (s summary) serverFailure() string {
	o := s.outage
	if o == nil {
		return ""
	}
	return fmt.Sprintf("%s in the second before server %d of %d was killed, and %d in the second after",
		acquisitions(o.before), o.server, quorumServers, o.after)
}

func (s summary) holderCrash() string {
	k := s.kill
	if k == nil {
		return ""
	}
	return fmt.Sprintf("%s was killed with %s of its lease left; %s got %s %s after the kill",
		k.from, seconds(k.leaseLeft), k.to, heldBy(s.kind, k.to), seconds(k.took))
}

func (s summary) forceUnlock() string {
	f := s.force
	if f == nil {
		return ""
	}
	return fmt.Sprintf("%s got %s after %s, and %s detected the loss after %s. "+
		"They overlapped for %s, which is the risk of a force-unlock.",
		f.to, heldBy(s.kind, f.to), millis(f.took), f.from, millis(s.lossDetected), millis(s.forcedOverlap))
}

func (s summary) lostLocks() string {
	if s.unexpectedLosses == 0 {
		return ""
	}
	return fmt.Sprintf("%s lost without a force-unlock, because this machine or Redis stalled for longer than the lease",
		cli.Plural(s.unexpectedLosses, "lock"))
}

// nextSteps tells the user how to use the library. Its argument is the example code.
const nextSteps = `To use holdfast in your program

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
	plainKind: `err = client.RLock("lock:orders").Do(ctx, work) // one process at a time`,
	fairKind:  `err = client.FairLock("lock:orders").Do(ctx, work) // in FIFO order`,
	rwKind: `rw := client.ReadWriteLock("lock:orders")
  err = rw.ReadLock().Do(ctx, work) // or WriteLock()`,
	semaphoreKind: `sem := client.Semaphore("semaphore:orders", holdfast.WithInitialPermits(2))
  err = sem.Do(ctx, 1, work)`,
}

func exampleCall(kind string) string {
	line, ok := exampleCalls[kind]
	if !ok {
		line = exampleCalls[plainKind]
	}
	return "  " + line
}
