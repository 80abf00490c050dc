package main

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// This file has the workload and the faults that target the advisory queue, and what the
// stall check must know of that queue. See internal/advisory for the protocol.

// The library's timing of the advisory queue.
const (
	checkInterval = 600 * ms    // how often a waiter checks its entry, unless it rests
	entryLease    = 1020 * ms   // of a waiter that does not rest
	restLease     = 21 * second // of a resting waiter, and of the queue's keys
	// rollCallLease is the longest lease that a roll call leaves as it is.
	rollCallLease = entryLease + 100*ms
	// absentDelay is how long unresponsive waiters may keep a free lock from the others:
	// one check makes the offer, and the next one finds it expired.
	absentDelay = 2*checkInterval + 50*ms
)

// queuedLocks has locks of each type that uses the advisory queue, once for each of a
// worker's callers. Those of a semaphore need different numbers of permits, so they wait in
// several lanes or are admitted together.
var queuedLocks = append([]string{
	"queue:0", "fenced:0", "readers:0", "readers:0", "seats:0", "seats:0", "seats:0", "seats:1", "seats:1",
}, slowLocks...)

// slowLocks are held for so long that their waiters rest for much of the time.
var slowLocks = []string{"queue:1", "readers:1"}

// queue contends for one of queuedLocks. Holds are long and there are no pauses, so most
// workers are queued at any moment.
func queue(g *goroutine) {
	w := g.worker
	e := event{Lock: queuedLocks[g.index%len(queuedLocks)], Lease: int64(ownLease), Own: true}
	d := g.between(5*time.Millisecond, 30*time.Millisecond)
	switch {
	case g.chance(0.01): // the head rests, and most other waiters still follow
		d = g.between(200*time.Millisecond, 700*time.Millisecond)
	case g.chance(0.003), slices.Contains(slowLocks, e.Lock) && g.chance(0.5):
		// All waiters rest, unless one of them fits, and the holder forgets the queue.
		d, e.Lease, e.Own = g.between(2200*time.Millisecond, 2800*time.Millisecond), 0, false
	}
	var lock func(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error)
	switch e.Lock {
	case "queue:0", "queue:1":
		lock = w.client.RLock(e.Lock).Lock
	case "fenced:0":
		lock = w.client.FencedLock(e.Lock, holdfast.WithTokenRetention(20*time.Millisecond)).Lock
	case "readers:0", "readers:1":
		lock = w.client.ReadWriteLock(e.Lock).WriteLock().Lock
		if e.Reads = g.chance(0.5); e.Reads {
			lock = w.client.ReadWriteLock(e.Lock).ReadLock().Lock
		}
	default:
		s := w.semaphores()[e.Lock]
		if g.holds == 0 {
			if _, err := s.TrySetPermits(w.ctx, seatsOfEach); err != nil {
				g.pause(10 * time.Millisecond)
				return
			}
		}
		e.Seats = 1 + g.rng.IntN(seatsOfEach)
		lock = func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return s.Acquire(ctx, e.Seats, opts...)
		}
	}
	g.inside(g.ask(e, func() (holdfast.Hold, error) {
		return lock(w.ctx, holdfast.WithLease(time.Duration(e.Lease)))
	}), d)
}

const (
	waitersStopped = "waiters stopped"
	waitersKilled  = "waiters killed"
)

// waiterFaults hit up to three workers of the workload "queue" at the same time.
var waiterFaults = []fault{
	{waitersStopped, tailShort, func(f *fate) (scope, error) {
		d := f.between(500*time.Millisecond, 3500*time.Millisecond)
		return f.onMortals(waitersStopped, func(m *member) error { return m.pause(f.ctx, d) })
	}},
	{waitersKilled, tailShort, func(f *fate) (scope, error) {
		return f.onMortals(waitersKilled, f.team.replace)
	}},
}

// onMortals inflicts a fault on one to three mortal workers concurrently. It returns the
// scope of the first, and records the others itself.
func (f *fate) onMortals(what string, inflict func(*member) error) (scope, error) {
	mortals := f.team.mortals()
	if len(mortals) == 0 {
		return scope{}, errNobody
	}
	f.rng.Shuffle(len(mortals), func(i, j int) { mortals[i], mortals[j] = mortals[j], mortals[i] })
	mortals = mortals[:1+f.rng.IntN(min(3, len(mortals)))]
	start, errs := now(), make([]error, len(mortals))
	var group sync.WaitGroup
	for i, m := range mortals {
		group.Go(func() { errs[i] = inflict(m) })
	}
	group.Wait()
	for _, m := range mortals[1:] {
		f.record.note(event{Kind: kindFault, Call: start, Worker: m.name, What: what, Tail: int64(tailShort), Value: 1})
	}
	return scope{worker: mortals[0].name}, errors.Join(errs...)
}

// yielded reports whether an acquire may have replied "busy" only because it was another
// waiter's turn. The head never yields.
func (e event) yielded() bool { return e.Position > 1 && len(e.Answer) == 3 && e.Answer[1] == 0 }

// calledRoll reports whether an operation has certainly found a waiter that fits, and has
// therefore cut the leases of all resting entries. Otherwise the head would rest. The
// script of a writer that waits for readers may reply like a yield, so that does not count.
func (e event) calledRoll() bool {
	return e.Position == 1 && !e.Resting || e.yielded() && (e.Reads || e.Verb != "rwlock.acquire")
}

// confirmedByQueue reports whether an operation on an entry has had a reply from a working
// queue.
func (e event) confirmedByQueue() bool { return len(e.Answer) > 0 && e.Position >= 0 }

// foundNoOthers reports whether an acquire has shown that the queue has no entry other than
// its own.
func (e event) foundNoOthers() bool {
	return strings.HasSuffix(e.Verb, ".acquire") && e.confirmedByQueue() && e.Length == min(e.Position, 1)
}

// A presence is a time in which an attempt or a check may have kept a waiter's entry in the
// queue.
type presence struct {
	span
	op     event
	waiter string // one of waiterTypes
	// abandoned means that this or the next operation on the entry failed, so the entry
	// may have outlived its waiter.
	abandoned bool
}

// presences returns the presences in a lock's queue.
func (a *analysis) presences(lock string) (all []presence) {
	queued := slices.DeleteFunc(slices.Clone(a.ops[lock]), func(op event) bool { return op.Entry == "" })
	slices.SortFunc(queued, func(x, y event) int { return cmp.Compare(x.Call, y.Call) })
	entries := map[string][]event{}
	for _, op := range queued {
		entries[op.Entry] = append(entries[op.Entry], op)
	}
	for _, ops := range entries {
		waiter := waiterType(ops[0]) // only an acquire creates an entry
		for i, op := range ops {
			if op.Verb == verbLeave || op.Position == 0 && !op.Unknown {
				continue
			}
			executed := a.executedBy(op)
			s := presence{span{op.Call, expiredBy(op, executed, queued) + checkInterval}, op, waiter, !op.confirmedByQueue()}
			for _, next := range ops[i+1:] {
				// A check restores no entry, so a removal may overtake it.
				if next.confirmedByQueue() && (next.Call >= executed || op.Verb == verbCheck && next.Position == 0) {
					s.to = min(s.to, next.Time)
					break
				}
				s.abandoned = s.abandoned || !next.confirmedByQueue()
			}
			all = append(all, s)
		}
	}
	return all
}

// expiredBy returns when the lease that op has given its entry ends at the latest. queued
// has all operations on entries of that queue, in the order of their calls. Without them,
// a dead resting waiter would explain a part of every stall for the whole of restLease.
func expiredBy(op event, executed int64, queued []event) int64 {
	if op.confirmedByQueue() && !op.Resting {
		return executed + entryLease
	}
	at := executed + restLease
	first, _ := slices.BinarySearchFunc(queued, executed, func(e event, t int64) int { return cmp.Compare(e.Call, t) })
	for _, other := range queued[first:] {
		switch {
		case other.Call >= at:
			return at
		case other.Entry == op.Entry:
		case other.foundNoOthers():
			return min(at, other.Time)
		case other.calledRoll():
			return min(at, other.Time+rollCallLease)
		}
	}
	return at
}

// executedBy returns when Redis executed an operation at the latest. One without a reply
// may have been held back until the end of a fault.
func (a *analysis) executedBy(op event) int64 {
	at := op.Time
	if op.Unknown {
		for _, f := range a.faults {
			if f.Lock == "" && (f.Worker == "" || f.Worker == op.Worker) && f.Call <= op.Time && f.Time >= op.Call {
				at = max(at, f.Time)
			}
		}
	}
	return at
}

// absences returns the times in which a lock's queue may have had a waiter that could not
// use its turn. ofWorker has the times in which a fault affected each worker.
func (a *analysis) absences(lock string, ofWorker map[string][]span) (absent []span) {
	byWorker := map[string][]span{}
	for _, s := range a.presences(lock) {
		worker := s.op.Worker
		if s.abandoned {
			byWorker[worker] = append(byWorker[worker], s.span)
			continue
		}
		for _, f := range ofWorker[worker] {
			if f.from < s.to && s.from < f.to {
				byWorker[worker] = append(byWorker[worker], span{max(s.from, f.from), min(s.to, f.to)})
			}
		}
		for _, death := range a.deaths[worker] {
			if s.from < death && death < s.to {
				byWorker[worker] = append(byWorker[worker], span{death, s.to})
			}
		}
	}
	for _, spans := range byWorker {
		absent = append(absent, merged(spans)...)
	}
	return absent
}

// delays returns the parts of a stall that absent waiters explain. Their delays run
// concurrently, and are extended by the time for which the machine froze.
func delays(stall span, absent, noise []span) (explained []span) {
	for _, s := range absent {
		if s.to <= stall.from || stall.to <= s.from {
			continue
		}
		left := absentDelay
		for _, quiet := range minus(span{max(s.from, stall.from), s.to}, noise) {
			d := min(left, quiet.to-quiet.from)
			explained = append(explained, span{quiet.from, quiet.from + d})
			left -= d
		}
	}
	return merged(explained)
}

// machineNoise returns a.noise without the lateness of workers that waitersStopped had
// stopped, which would otherwise explain every stall behind them.
func (a *analysis) machineNoise() (noise []span) {
	stops := map[string][]span{}
	for _, f := range a.faults {
		if f.What == waitersStopped {
			stops[f.Worker] = append(stops[f.Worker], span{f.Call, f.Time})
		}
	}
	for _, e := range a.events {
		if e.Kind == kindNoise {
			noise = append(noise, minus(noiseOf(e), stops[e.Worker])...)
		}
	}
	return merged(noise)
}

// frozenGrants returns the times in which a lock may have belonged to a worker that was
// stopped before its Lock returned.
func (a *analysis) frozenGrants(s side) (taken []span) {
	got := map[string]int64{}
	for _, t := range a.holdsOf(s.lock) {
		got[t.Owner] = t.Time
	}
	for _, f := range a.faults {
		if f.What != waitersStopped {
			continue
		}
		for _, op := range a.ops[s.lock] {
			if op.Worker != f.Worker || !op.mayHaveAcquired() || s.reads && op.Reads || op.Call > f.Time || op.Call+op.Lease < f.Call {
				continue
			}
			if at, ok := got[op.Owner]; !ok || at > f.Call {
				taken = append(taken, span{op.Call, min(f.Time+f.Tail, max(op.Call, f.Call)+op.Lease+50*ms)})
			}
		}
	}
	return taken
}

// queuedWriters returns the times in which a living writer was in a lock's queue. Unlike
// the calls of Lock, they include those of workers that were killed later.
func (a *analysis) queuedWriters(lock string) (queued []span) {
	for _, s := range a.presences(lock) {
		if s.waiter == waiterTypes["rwlock.read"] || s.abandoned {
			continue
		}
		for _, death := range a.deaths[s.op.Worker] {
			if death > s.from {
				s.to = min(s.to, death)
			}
		}
		queued = append(queued, s.span)
	}
	return queued
}

// furtherLane matches the entry of a client's local wait queue other than its first.
var furtherLane = regexp.MustCompile(`:turn-permits-\d+$`)

// restingWaiter is how the figures count a waiter that rests behind the head, in addition
// to its type.
const restingWaiter = "resting"

// queuedVictims counts the waiters that were in a queue when their worker was killed or
// stopped, and the attempts that show contention.
func (a *analysis) queuedVictims() {
	counts := map[string]map[string]int{
		killed: a.figures.QueuedKilled, waitersKilled: a.figures.QueuedKilled,
		stopped: a.figures.QueuedStopped, waitersStopped: a.figures.QueuedStopped,
	}
	for lock := range a.ops {
		for _, op := range a.ops[lock] {
			if op.yielded() {
				a.figures.Yields++
			}
			if op.Position > 0 && op.Verb != verbCheck && furtherLane.MatchString(op.Entry) {
				a.figures.LaneAttempts++
			}
		}
		var hit []int64 // when, for each victim
		for _, s := range a.presences(lock) {
			for _, f := range a.faults {
				if counts[f.What] != nil && f.Worker == s.op.Worker && s.op.Position > 0 && s.op.Time < f.Call && f.Call < s.to && !a.diedIn(f.Worker, span{s.from, f.Call}) {
					counts[f.What][s.waiter]++
					if s.op.Resting && s.op.Position > 1 {
						counts[f.What][restingWaiter]++
					}
					hit = append(hit, f.Call)
				}
			}
		}
		slices.Sort(hit)
		for i := range hit {
			together, _ := slices.BinarySearch(hit[i:], hit[i]+10*ms)
			a.figures.QueuedTogether = max(a.figures.QueuedTogether, together)
		}
	}
}

func (a *analysis) diedIn(worker string, s span) bool {
	return slices.ContainsFunc(a.deaths[worker], func(death int64) bool { return s.from < death && death < s.to })
}

// waiterTypes has the types of waiter in a queue, by the verb of their acquire.
var waiterTypes = map[string]string{
	"rlock.acquire": "plain", "fencedlock.acquire": "fenced", "rwlock.acquire": "write", "rwlock.read": "read",
	"semaphore.acquire": "semaphore", "permits.acquire": "permits",
}

func waiterType(op event) string {
	if op.Reads {
		return waiterTypes["rwlock.read"]
	}
	return waiterTypes[op.Verb]
}
