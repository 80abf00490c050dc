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
var baseline = scenario{
	"without a lock",
	"Five processes share a critical section. Any overlap risks lost updates.",
	(*coordinator).runWithoutLock,
}

// defaultScenarios are the scenarios for an RLock, in the order in which they run.
var defaultScenarios = []scenario{
	{
		"contention",
		"A lock provides mutual exclusion. Waiting workers take turns.",
		(*coordinator).runContention,
	},
	{
		"lease renewal",
		"A job outlasts its lease (the lock's TTL), so the watchdog keeps renewing it.",
		(*coordinator).runLongJob,
	},
	{
		"holder crash",
		"The holder is killed. When its lease expires, another worker gets the lock.",
		(*coordinator).runHolderCrash,
	},
	{
		"force-unlock",
		"An operator force-unlocks. The holder's context is canceled, and it stops.",
		(*coordinator).runForceUnlock,
	},
	{
		"throughput",
		"The workers run 3 ms critical sections back to back.",
		(*coordinator).runThroughput,
	},
}

// scenariosFor adapts defaultScenarios to a lock type.
func scenariosFor(kind string) []scenario {
	scenarios := slices.Clone(defaultScenarios)
	switch kind {
	case fairKind:
		scenarios[0].description = "A fair lock queues its waiters and is granted in FIFO order."
	case multiKind:
		scenarios[0].description = "Each worker takes two or three of three locks, so any two workers conflict."
	case redKind:
		scenarios[0].description = "A quorum lock needs a majority (three) of five independent servers."
		outage := scenario{
			"server failure",
			"One of the five servers is killed. The other four still form a quorum.",
			(*coordinator).runServerFailure,
		}
		scenarios = slices.Insert(scenarios, 2, outage)
	case rwKind:
		scenarios[0].description = "A read/write lock admits any number of concurrent readers, or one writer."
	case semaphoreKind:
		scenarios[0].description = fmt.Sprintf("A semaphore admits at most %d workers at a time.", permits)
		scenarios[2].description = "A holder is killed. When its lease expires, its permit becomes available again."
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
		return fmt.Errorf("start the workers: %w", err)
	}
	if err := c.runScenario(ctx, "baseline: "+baseline.title, baseline); err != nil {
		return err
	}
	c.resetHistory()
	for i, sc := range c.scenarios {
		heading := fmt.Sprintf("scenario %d of %d: %s", i+1, len(c.scenarios), sc.title)
		if err := c.runScenario(ctx, heading, sc); err != nil {
			return err
		}
		if c.summary.violations > 0 {
			c.logf("stopping the demo because the lock was violated")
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
	violation, _ := describeViolation(c.kind)
	c.logf("%s in one second", cli.Plural(c.summary.baselineViolations, violation))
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
	c.logf("killed %s (pid %d) with SIGKILL; its lease has %s left",
		holder.name, holder.cmd.Process.Pid, seconds(ttl))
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
	c.logf("calling ForceUnlock while %s holds the lock", holder.name)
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
	return holder, c.waitUntil(ctx, waitTimeout, "the other workers to request the lock", func() bool {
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
	c.logf("killing server %d of %d after %s", server, quorumServers, acquisitions(middle-first))
	c.server.kill(server - 1)
	if err := c.waitForJobs(ctx); err != nil {
		return err
	}
	after := len(c.history.sections) - middle
	c.summary.outage = &outage{server, middle - first, after}
	if after == 0 {
		return fmt.Errorf("no worker acquired the lock after one of the %d servers was killed", quorumServers)
	}
	c.logf("%s with the remaining %d servers", acquisitions(after), quorumServers-1)
	return nil
}

// runThroughput has the workers run short critical sections back to back. It logs totals
// every half second, because a line per acquisition would be unreadable.
func (c *coordinator) runThroughput(ctx context.Context) error {
	const intervals, interval = 4, 500 * time.Millisecond
	c.quiet = true
	j := job{Hold: 3 * time.Millisecond, For: intervals * interval}
	if err := c.sendJob(j, c.liveWorkersExcept(nil)...); err != nil {
		return err
	}
	counted, reported := len(c.history.sections), len(c.history.handoffs())
	for range intervals {
		if err := c.pause(ctx, interval); err != nil {
			return err
		}
		all := durations(c.history.handoffs())
		c.logf("%s in 0.5 s; %s", acquisitions(len(c.history.sections)-counted), c.describeFlow(all[reported:]))
		counted, reported = len(c.history.sections), len(all)
	}
	return c.waitForJobs(ctx)
}
