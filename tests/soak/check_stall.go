package main

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// writerMark is for how long readers yield to a waiting writer that has died. The mark of
// a queued writer lasts longer, but must be removed together with its entry.
const writerMark = 2 * time.Second

// writerPoll is the longest time between the attempts of a writer that waits for readers.
const writerPoll = 3 * time.Second

// maxStall is how long a lock with a waiter may stay free without an explanation.
const maxStall = 200 * ms

// findStalls reports times in which a lock was free although a caller was waiting for its
// notifications, unless a fault of that lock, of the waiter's links or of the servers
// explains it. An unresponsive waiter in the lock's advisory queue explains a bounded
// delay, and so does a backlog.
func (a *analysis) findStalls() {
	global, byLock, faultsByWorker := a.explanations()
	waits, freezes, delays := a.waits(), a.machineFreezes(), a.backlogDelays()
	for _, s := range slices.SortedFunc(maps.Keys(waits), func(x, y lockSide) int { return cmp.Compare(x.lock, y.lock) }) {
		lock, taken := s.lock, merged(a.busySpans(s, waits))
		absent := a.absences(lock, faultsByWorker)
		for worker, calls := range waits[s] {
			excuses := merged(slices.Concat(global, byLock[lock], faultsByWorker[worker], delays[workerLock{worker, lock}]))
			for _, call := range calls {
				for _, free := range minus(call, taken) {
					a.stats.addStall(time.Duration(free.to - free.from))
					for _, bad := range unexplained(free, excuses, absent, freezes) {
						if bad.to-bad.from > maxStall {
							a.violate(checkStall, lock, bad.from, "free for %v with %s waiting, %v of it unexplained",
								time.Duration(free.to-free.from), worker, time.Duration(bad.to-bad.from))
						}
					}
				}
			}
		}
	}
}

// unexplained returns the parts of a stall that are not explained by faults, absent
// waiters or machine freezes.
func unexplained(free span, excuses, absent, freezes []span) (left []span) {
	for _, stall := range minus(free, excuses) {
		for _, rest := range minus(stall, absenceDelays(stall, absent, freezes)) {
			left = append(left, minus(rest, freezes)...)
		}
	}
	return left
}

// explanations returns the times in which faults explain a stall: of any lock, of one
// lock, and of one worker's calls.
func (a *analysis) explanations() (global []span, byLock, faultsByWorker map[string][]span) {
	byLock, faultsByWorker = map[string][]span{}, map[string][]span{}
	if a.Failover {
		global, byLock = a.failoverPauses()
	}
	global = append(global, a.gracePeriods()...)
	byTrip := map[roundTrip][]span{}
	for _, f := range a.faults {
		s := span{f.Call, f.Time + f.Grace}
		if a.Failover {
			s.to += int64(failoverTimeout)
		}
		if f.Verb != "" { // the fault hit a check
			for _, lock := range a.locksAwaiting(f) {
				byLock[lock] = append(byLock[lock], s)
			}
		}
		switch {
		case f.Verb == verbEpochRead: // unlike a witness, it never precedes a batch
		case f.Lock != "":
			byLock[f.Lock] = append(byLock[f.Lock], s)
			if trip, ok := a.tripOf(f); ok {
				byTrip[trip] = append(byTrip[trip], s)
			}
		case f.Worker != "":
			faultsByWorker[f.Worker] = append(faultsByWorker[f.Worker], s)
			for lock := range a.ops { // all waiters of a fair lock depend on its head
				if strings.HasPrefix(lock, "fair") {
					byLock[lock] = append(byLock[lock], s)
				}
			}
		default:
			global = append(global, s)
		}
	}
	// A new client has to open its connections, as after a reset. It also loads the scripts
	// and tests pipelines, so its first calls take many round trips.
	for _, e := range a.events {
		if e.Kind == kindStart {
			faultsByWorker[e.Worker] = append(faultsByWorker[e.Worker], span{e.Time, e.Time + int64(graceShort)})
		}
	}
	// While its span is exported, a call no longer waits, and may already have the lock.
	for lock, exports := range a.exports {
		for _, e := range exports {
			byLock[lock] = append(byLock[lock], span{e.Call, e.Time})
		}
	}
	// A fault of one command delays or fails the other commands of its pipeline.
	for lock, ops := range a.ops {
		for _, op := range ops {
			byLock[lock] = append(byLock[lock], byTrip[roundTrip{op.Worker, op.Call}]...)
		}
	}
	// A resumed process first reads its buffered messages, so the timeout of a
	// subscription starts only then.
	for _, stop := range a.faults {
		if stop.What != workerStopped {
			continue
		}
		for _, f := range a.faults {
			if f.Lock == "" && time.Duration(f.Grace) >= graceSubscription &&
				(f.Worker == "" || f.Worker == stop.Worker) && f.Call < stop.Time && f.Time+f.Grace > stop.Call {
				faultsByWorker[stop.Worker] = append(faultsByWorker[stop.Worker], span{stop.Time, stop.Time + f.Grace})
			}
		}
	}
	// A partitioned client cannot roll back what it may have acquired.
	for lock, ops := range a.ops {
		for _, op := range ops {
			if !op.Unknown && op.Untrusted == "" || !strings.HasSuffix(op.Verb, ".acquire") {
				continue
			}
			for _, f := range a.faults {
				if f.Worker == op.Worker && f.Lock == "" && f.Verb == "" && f.Call < op.Time && f.Time > op.Call {
					byLock[lock] = append(byLock[lock],
						span{op.Call, min(f.Time+min(f.Grace, int64(graceUnavailable)), op.Time+op.Lease+50*ms)})
				}
			}
		}
	}
	// A dead waiter keeps its entry in a fair queue for a while.
	for _, deaths := range a.deaths {
		for _, death := range deaths {
			for lock := range a.ops {
				if strings.HasPrefix(lock, "fair") {
					byLock[lock] = append(byLock[lock], span{death, death + int64(waiterLease) + second})
				}
			}
		}
	}
	return global, byLock, faultsByWorker
}

// A roundTrip identifies the operations that a worker sent in one command or pipeline.
type roundTrip struct {
	worker string
	call   int64
}

// tripOf returns the round trip that a fault of a single command hit.
func (a *analysis) tripOf(fault event) (roundTrip, bool) {
	if fault.Owner == "" {
		return roundTrip{}, false
	}
	for _, op := range a.byOwner[fault.Owner] {
		if op.Call <= fault.Time && fault.Time <= op.Time {
			return roundTrip{op.Worker, op.Call}, true
		}
	}
	return roundTrip{}, false
}

// A lockSide is what a call of Lock waits for: a lock, or the read side of one.
type lockSide struct {
	lock  string
	reads bool
}

// waits returns the calls that waited for notifications, by lock side and worker. Calls
// that were pending when their worker was killed are not in the history.
func (a *analysis) waits() map[lockSide]map[string][]span {
	waits := map[lockSide]map[string][]span{}
	for _, e := range a.events {
		if e.Kind != kindAcquired && e.Kind != kindAcquireFailed && e.Kind != kindLatchOpened || e.Polls {
			continue
		}
		s := lockSide{e.Lock, e.Reads}
		if waits[s] == nil {
			waits[s] = map[string][]span{}
		}
		waits[s][e.Worker] = append(waits[s][e.Worker], span{e.Call, min(e.Time, a.stop)})
	}
	for _, byWorker := range waits {
		for worker, calls := range byWorker {
			byWorker[worker] = merged(calls) // only a client's first waiter attempts
		}
	}
	return waits
}

// busySpans returns the times in which a lock side was or may have been unavailable. A
// hold without a confirmed Unlock lasts until its lease expires. An unanswered acquire
// does not count: it must be rolled back promptly, and the fault that lost the reply
// explains only that time.
//
// Readers block only writers, and waiting writers block readers. A semaphore counts as
// busy while any permit is held, and a latch until its last count-down.
func (a *analysis) busySpans(s lockSide, waits map[lockSide]map[string][]span) (taken []span) {
	if strings.HasPrefix(s.lock, "latch:") {
		return []span{{0, a.lastCountDown(s.lock)}}
	}
	for _, h := range a.holdsOf(s.lock) {
		if s.reads && h.Reads {
			continue
		}
		to := h.end
		// The new master does not have a hold that a planned failover has lost.
		if (h.err != "" || h.killed || h.lost != 0) && !(a.Planned && h.lost != 0) {
			to = max(to, a.leaseExpiry(h))
		}
		taken = append(taken, span{h.Time, to})
	}
	if s.reads {
		for _, calls := range waits[lockSide{lock: s.lock}] {
			taken = append(taken, calls...)
		}
		taken = append(taken, a.queuedWriters(s.lock)...)
		for _, deaths := range a.deaths {
			for _, death := range deaths {
				taken = append(taken, span{death, death + int64(writerMark) + 50*ms})
			}
		}
	}
	return slices.Concat(taken, a.orphanedGrants(s), a.frozenGrants(s), a.unnoticedExpiries(s))
}

// unnoticedExpiries returns the times in which a writer may still expect the lease of a
// reader that has unlocked. That release notifies no one if another reader remains, and
// neither does the expiry of that other reader.
func (a *analysis) unnoticedExpiries(s lockSide) (taken []span) {
	if s.reads {
		return nil
	}
	holds := a.holdsOf(s.lock)
	for _, expired := range holds {
		if !expired.Reads || expired.lost == 0 && !expired.killed {
			continue
		}
		expiry := a.leaseExpiry(expired)
		for _, h := range holds {
			if h.Reads && h.err == "" && !h.killed && expired.Time < h.end && h.unlock < expiry {
				taken = append(taken, span{h.end, min(a.leaseExpiry(h), h.end+int64(writerPoll))})
			}
		}
	}
	return taken
}

// leaseExpiry returns the time by which a hold's last lease has certainly expired.
func (a *analysis) leaseExpiry(h *holdRecord) (at int64) {
	for _, op := range a.byOwner[h.Owner] {
		if !strings.HasSuffix(op.Verb, ".release") {
			end := op.Time
			if end == 0 {
				end = op.Call
			}
			at = max(at, end+max(op.Lease, h.Lease)+50*ms)
		}
	}
	return at
}

// orphanedGrants returns the leases that Redis granted, or may have granted, to a worker
// that was killed before Lock returned. They are never rolled back.
func (a *analysis) orphanedGrants(s lockSide) (taken []span) {
	known := map[string]bool{}
	for _, h := range a.holdsOf(s.lock) {
		known[h.Owner] = true
	}
	for _, op := range a.ops[s.lock] {
		if !op.mayHaveAcquired() || s.reads && op.Reads || known[op.Owner] {
			continue
		}
		for _, death := range a.deaths[op.Worker] {
			if death >= op.Call && death < op.Call+op.Lease {
				taken = append(taken, span{op.Call, max(op.Time, death) + op.Lease + 50*ms})
			}
		}
	}
	return taken
}

// failoverPauses returns the times in which the failover options explain a stall: of any
// lock while a client has reason to pause, and of one lock while an operation on it is
// being rolled back or retried.
func (a *analysis) failoverPauses() (global []span, byLock map[string][]span) {
	byLock = map[string][]span{}
	for _, e := range a.events {
		switch {
		case e.Kind == kindPause:
			global = append(global, span{e.Call, e.Time + e.Value + int64(graceUnavailable)})
		case e.Kind == kindOp && (e.Unknown || e.Err != "" && e.Err != errRolledBack && !causesResend(e.Err)):
			byLock[e.Lock] = append(byLock[e.Lock], span{e.Call, e.Time + int64(graceUnavailable)})
		}
	}
	global = merged(append(global, a.gracePeriods()...))
	for lock := range a.ops {
		if strings.HasPrefix(lock, "fair") { // the removal of a waiter may have been lost
			for _, s := range merged(slices.Concat(global, byLock[lock])) {
				byLock[lock] = append(byLock[lock], span{s.from, s.to + int64(waiterLease)})
			}
		}
	}
	return global, byLock
}

// findLateLeaders reports killed leaders that were not replaced within their lease plus
// the one second for which other candidates may pause. It applies only to rounds whose
// only fault is killing workers.
func (a *analysis) findLateLeaders() {
	for _, lock := range a.locksOf("lead:") {
		holds := a.holdsOf(lock)
		a.stats.Leaders += len(holds)
		for i, h := range holds {
			if !h.killed || !slices.Equal(a.Faults, []string{workerKilled}) || i+1 == len(holds) {
				continue
			}
			late := time.Duration(holds[i+1].Time - h.end)
			if late > leaderLease+time.Second+time.Duration(maxStall)+a.frozenIn(span{h.end, holds[i+1].Time}) {
				a.violate(checkStall, lock, h.end, "%s died, and %s became the leader %v later",
					h.Hold, holds[i+1].Hold, late)
			}
		}
	}
}
