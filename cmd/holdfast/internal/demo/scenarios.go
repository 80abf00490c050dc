package demo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

// A scenario demonstrates one property of a lock.
type scenario struct {
	title, description string
	run                func(*coordinator, context.Context) error
}

// baseline shows what happens without a lock. Its history is discarded before the other
// scenarios run.
var baseline = scenario{"without a lock", "Five processes come and go, and nothing keeps them apart.", (*coordinator).runWithoutLock}

// defaultScenarios are the scenarios for an RLock, in the order in which they run.
var defaultScenarios = []scenario{
	{"taking turns", "Now with a lock. An Unlock wakes those who wait, and whoever asks first gets it.", (*coordinator).runContention},
	{"a long job", "It takes three times as long as its lease: the watchdog renews the lease.", (*coordinator).runLongJob},
	{"kill -9", "A holder dies and cannot unlock. Its lease ends, and the next one takes over.", (*coordinator).runHolderCrash},
	{"force-unlock", "An operator takes the lock away. The holder is told, and stops.", (*coordinator).runForceUnlock},
	{"rush", "Visits of 3 ms, as fast as they come.", (*coordinator).runThroughput},
}

// scenariosFor adapts defaultScenarios to a lock type.
func scenariosFor(kind string) []scenario {
	scenarios := slices.Clone(defaultScenarios)
	switch kind {
	case fairKind:
		scenarios[0].description = "Now with a fair lock. All stand in one queue: who asked first gets it first."
	case multiKind:
		scenarios[0].description = "Now each locks two or three of three names as one. Any two of them share a name."
	case redKind:
		scenarios[0].description = "Now with one lock on five servers that know nothing of each other. Three are enough."
		outage := scenario{"a server dies", "One of the five is killed while the workers come and go. The work goes on.", (*coordinator).runServerFailure}
		scenarios = slices.Insert(scenarios, 2, outage)
	case rwKind:
		scenarios[0].description = "Now with a read/write lock. Any number may read at once; who writes is alone."
	case semaphoreKind:
		scenarios[0].description = fmt.Sprintf("Now with a semaphore of %d permits: so many may be inside, and never one more.", permits)
		scenarios[2].description = "A holder dies and cannot give its permit back. Its lease ends, and the permit is there again."
		scenarios = slices.Delete(scenarios, 3, 4) // a semaphore has no force-unlock
	}
	return scenarios
}

// shortHold is the duration of a typical critical section.
const shortHold = 100 * time.Millisecond

// holdIndefinitely is longer than any scenario.
const holdIndefinitely = time.Minute

// runAll runs the baseline and then each scenario. It stops early, without an error,
// after a scenario in which the lock was violated.
func (c *coordinator) runAll(ctx context.Context) error {
	if err := c.waitForStatus(ctx, eventReady, c.workers...); err != nil {
		return fmt.Errorf("the workers do not come up: %w", err)
	}
	if err := c.runScenario(ctx, "first, "+baseline.title, baseline); err != nil {
		return err
	}
	c.resetHistory()
	for i, w := range c.scenarios {
		if err := c.runScenario(ctx, fmt.Sprintf("act %d of %d: %s", i+1, len(c.scenarios), w.title), w); err != nil {
			return err
		}
		if c.summary.violations > 0 {
			c.logf("the lock is broken, the show ends here")
			return nil
		}
	}
	return nil
}

// runScenario runs one scenario, then pauses so that its last frame can be read.
func (c *coordinator) runScenario(ctx context.Context, heading string, sc scenario) error {
	c.heading, c.description = heading, sc.description
	c.out.beginScenario(heading, sc.description)
	if err := sc.run(c, ctx); err != nil {
		return err
	}
	return c.pause(ctx, 400*time.Millisecond)
}

// runWithoutLock has all workers enter the critical section without locking for one
// second, and counts the violations.
func (c *coordinator) runWithoutLock(ctx context.Context) error {
	c.withoutLock, c.quiet = true, true
	defer func() { c.withoutLock, c.quiet = false, false }()
	if err := c.sendJob(job{Hold: shortHold, For: time.Second, WithoutLock: true}, c.workers...); err != nil {
		return err
	}
	if err := c.waitForJobs(ctx); err != nil {
		return err
	}
	c.summary.baselineViolations = c.history.violations(true)
	crowd, _ := describeViolation(c.kind)
	c.logf("without a lock, %s %s in a second", crowd, times(c.summary.baselineViolations))
	return nil
}

// resetHistory discards the critical sections recorded so far.
func (c *coordinator) resetHistory() {
	c.history = historyFor(c.kind)
	for _, w := range c.workers {
		w.section, w.entries = nil, 0
	}
}

func (c *coordinator) runContention(ctx context.Context) error {
	if err := c.sendJob(job{Hold: shortHold, Times: 4}, c.workers...); err != nil {
		return err
	}
	return c.waitForJobs(ctx)
}

func (c *coordinator) runLongJob(ctx context.Context) error {
	c.logRenewals = true
	defer func() { c.logRenewals = false }()
	long, err := c.holdWithWaiters(ctx, 1, 3*c.lease, shortHold/2)
	if err != nil {
		return err
	}
	if err := c.waitForJobs(ctx); err != nil {
		return err
	}
	c.summary.longHold = long.section.released.Sub(long.section.acquired)
	return nil
}

func (c *coordinator) runHolderCrash(ctx context.Context) error {
	holder, err := c.holdWithWaiters(ctx, 2, holdIndefinitely, shortHold/2)
	if err != nil {
		return err
	}
	if err := c.pause(ctx, c.lease/2); err != nil {
		return err
	}
	sec := holder.section
	holder.killed, holder.status, holder.since = true, eventExited, time.Now()
	holder.kill()
	snap := c.takeSnapshot(ctx)
	if snap.err != nil {
		return snap.err
	}
	ttl, keys := snap.remaining(sec.owner) // both zero with --without-lock
	sec.outcome, sec.leaseEnd, sec.keys = endedByKill, snap.sent.Add(ttl), keys
	c.summary.kill = &takeover{from: holder.name, section: sec, at: holder.since, leaseLeft: ttl}
	c.logf("%s (pid %d) is killed by SIGKILL; its lease has %s left", holder.name, holder.cmd.Process.Pid, seconds(ttl))
	if err := c.waitForJobs(ctx); err != nil {
		return err
	}
	// The other workers finished on the remaining permit. Keep them busy until the killed
	// worker's permit has expired and is used again.
	if c.kind == semaphoreKind {
		if err := c.sendJob(job{Hold: shortHold, For: c.lease}, c.liveWorkersExcept(holder)...); err != nil {
			return err
		}
		if err := c.waitForJobs(ctx); err != nil {
			return err
		}
	}
	return c.occupancy.leave(ctx, sec.id)
}

func (c *coordinator) runForceUnlock(ctx context.Context) error {
	holder, err := c.holdWithWaiters(ctx, 3, holdIndefinitely, 3*shortHold)
	if err != nil {
		return err
	}
	if err := c.pause(ctx, c.lease/2); err != nil {
		return err
	}
	c.logf("ForceUnlock takes the lock away from %s", holder.name)
	holder.section.forced = true
	c.summary.force = &takeover{from: holder.name, at: time.Now()}
	if _, err := c.lock.(holdfast.Lock).ForceUnlock(ctx); err != nil {
		return err
	}
	if err := c.waitForJobs(ctx); err != nil {
		return err
	}
	c.summary.forcedOverlap = c.history.undetectedOverlap(holder.section)
	return nil
}

// holdWithWaiters has worker i hold the lock for the long duration, and each other worker
// request it for the short one. It returns worker i once all the others have requested
// the lock.
func (c *coordinator) holdWithWaiters(ctx context.Context, i int, long, short time.Duration) (*workerState, error) {
	holder := c.workers[i]
	if err := c.sendJob(job{Hold: long, Times: 1}, holder); err != nil {
		return nil, err
	}
	if err := c.waitForStatus(ctx, eventEntered, holder); err != nil {
		return nil, err
	}
	others := c.liveWorkersExcept(holder)
	if err := c.sendJob(job{Hold: short, Times: 1}, others...); err != nil {
		return nil, err
	}
	return holder, c.waitUntil(ctx, waitTimeout, "the others wait", func() bool {
		return !slices.ContainsFunc(others, func(w *workerState) bool { return !w.requested })
	})
}

// runServerFailure kills one server of the quorum lock under heavy contention. It fails
// if no worker acquires the lock afterward.
func (c *coordinator) runServerFailure(ctx context.Context) error {
	const half, server = time.Second, 3
	c.quiet = true
	defer func() { c.quiet = false }()
	if err := c.sendJob(job{Hold: 3 * time.Millisecond, For: 2 * half}, c.liveWorkersExcept(nil)...); err != nil {
		return err
	}
	first := len(c.history.sections)
	if err := c.pause(ctx, half); err != nil {
		return err
	}
	middle := len(c.history.sections)
	c.logf("server %d of %d is killed, after %s in this act", server, quorumServers, cli.Plural(middle-first, "visit"))
	c.server.kill(server - 1)
	if err := c.waitForJobs(ctx); err != nil {
		return err
	}
	after := len(c.history.sections) - middle
	c.summary.outage = &outage{server, middle - first, after}
	if after == 0 {
		return fmt.Errorf("nobody got the lock once a server of %d was dead", quorumServers)
	}
	c.logf("%s more without it", cli.Plural(after, "visit"))
	return nil
}

// runThroughput has the workers run short critical sections back to back. It logs totals
// every half second, because a line per acquisition would be unreadable.
func (c *coordinator) runThroughput(ctx context.Context) error {
	const intervals, interval = 4, 500 * time.Millisecond
	c.quiet = true
	if err := c.sendJob(job{Hold: 3 * time.Millisecond, For: intervals * interval}, c.liveWorkersExcept(nil)...); err != nil {
		return err
	}
	counted, reported := len(c.history.sections), len(c.history.handoffs())
	for range intervals {
		if err := c.pause(ctx, interval); err != nil {
			return err
		}
		all := durations(c.history.handoffs())
		c.logf("%s in half a second; %s", cli.Plural(len(c.history.sections)-counted, "visit"), c.describeFlow(all[reported:]))
		counted, reported = len(c.history.sections), len(all)
	}
	return c.waitForJobs(ctx)
}
