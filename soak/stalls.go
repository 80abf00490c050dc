package main

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// tolerated is how long a free lock may wait for its next holder without a reason.
const tolerated = 200 * ms

// stalls finds moments in which a lock was free, somebody waited for it by messages,
// and nothing that was inflicted on the lock, on the waiter's link or on everybody
// explains why the waiter did not have it. An unresponsive waiter in the lock's advisory
// queue explains a bounded delay.
func (a *analysis) stalls() {
	everybody, ofLock, ofWorker := a.explanations()
	waits, noise := a.waits(), a.machineNoise()
	for _, s := range slices.SortedFunc(maps.Keys(waits), func(x, y side) int { return cmp.Compare(x.lock, y.lock) }) {
		lock, taken := s.lock, merged(a.taken(s, waits))
		absent := a.absences(lock, ofWorker)
		for worker, calls := range waits[s] {
			excuses := merged(slices.Concat(everybody, ofLock[lock], ofWorker[worker]))
			for _, call := range calls {
				for _, free := range minus(call, taken) {
					a.figures.stall(time.Duration(free.to - free.from))
					for _, bad := range unexplained(free, excuses, absent, noise) {
						if bad.to-bad.from > tolerated {
							a.blame(checkStall, lock, bad.from, "free for %v with %s waiting, %v of it unexplained",
								time.Duration(free.to-free.from), worker, time.Duration(bad.to-bad.from))
						}
					}
				}
			}
		}
	}
}

// unexplained returns what is left of a stall without the faults' excuses, the delays
// that absent waiters cause, and the machine's noise.
func unexplained(free span, excuses, absent, noise []span) (left []span) {
	for _, stall := range minus(free, excuses) {
		for _, rest := range minus(stall, delays(stall, absent, noise)) {
			left = append(left, minus(rest, noise)...)
		}
	}
	return left
}

// explanations are the times in which a fault excuses a stall: of everybody, of one
// lock, of one worker's links.
func (a *analysis) explanations() (everybody []span, ofLock, ofWorker map[string][]span) {
	ofLock, ofWorker = map[string][]span{}, map[string][]span{}
	if a.Failover {
		everybody, ofLock = a.pauses()
	}
	for _, f := range a.faults {
		s := span{f.Call, f.Time + f.Tail}
		if a.Failover {
			s.to += int64(failoverTimeout)
		}
		switch {
		case f.Lock != "":
			ofLock[f.Lock] = append(ofLock[f.Lock], s)
		case f.Worker != "":
			ofWorker[f.Worker] = append(ofWorker[f.Worker], s)
			for lock := range a.ops { // everybody waits for the first in a queue
				if strings.HasPrefix(lock, "fair") {
					ofLock[lock] = append(ofLock[lock], s)
				}
			}
		default:
			everybody = append(everybody, s)
		}
	}
	for _, stop := range a.faults { // what lies in a process's buffers is news to it when it goes on, and silence begins then
		if stop.What != stopped {
			continue
		}
		for _, f := range a.faults {
			if f.Lock == "" && time.Duration(f.Tail) >= tailSilent && (f.Worker == "" || f.Worker == stop.Worker) && f.Call < stop.Time && f.Time+f.Tail > stop.Call {
				ofWorker[stop.Worker] = append(ofWorker[stop.Worker], span{stop.Time, stop.Time + f.Tail})
			}
		}
	}
	for lock, ops := range a.ops { // who is cut off cannot take back what it may have acquired
		for _, op := range ops {
			if !op.Unknown || !strings.HasSuffix(op.Verb, ".acquire") {
				continue
			}
			for _, f := range a.faults {
				if f.Worker == op.Worker && f.Lock == "" && f.Call < op.Time && f.Time > op.Call {
					ofLock[lock] = append(ofLock[lock], span{op.Call, min(f.Time+min(f.Tail, int64(tailPause)), op.Time+op.Lease+50*ms)})
				}
			}
		}
	}
	for _, deaths := range a.deaths { // a dead waiter keeps its place for a while
		for _, death := range deaths {
			for lock := range a.ops {
				if strings.HasPrefix(lock, "fair") {
					ofLock[lock] = append(ofLock[lock], span{death, death + int64(waiterLease) + second})
				}
			}
		}
	}
	return everybody, ofLock, ofWorker
}

// A side is what a call of Lock wants: a lock, or to read beside others.
type side struct {
	lock  string
	reads bool
}

// waits are the calls of Lock, by what they want and by worker, that waited for messages. Those of a
// worker that was killed are not known.
func (a *analysis) waits() map[side]map[string][]span {
	waits := map[side]map[string][]span{}
	for _, e := range a.events {
		if e.Kind != kindGot && e.Kind != kindMiss && e.Kind != kindOpened || e.Polls {
			continue
		}
		s := side{e.Lock, e.Reads}
		if waits[s] == nil {
			waits[s] = map[string][]span{}
		}
		waits[s][e.Worker] = append(waits[s][e.Worker], span{e.Call, min(e.Time, a.stop)})
	}
	for _, byWorker := range waits {
		for worker, calls := range byWorker {
			byWorker[worker] = merged(calls) // of one client only the first in line asks
		}
	}
	return waits
}

// taken are the times in which a lock was held, or may have been: a hold that did not
// end by a confirmed Unlock keeps it until its lease is over. An acquisition without
// an answer does not count: it is to be taken back soon, and the fault that lost the
// answer explains no more than that. Readers are in the way of writers alone, and writers that wait in that of readers.
// A semaphore of which somebody has permits may have too few for others. A latch is closed until it was counted down.
func (a *analysis) taken(s side, waits map[side]map[string][]span) (taken []span) {
	if strings.HasPrefix(s.lock, "latch:") {
		return []span{{0, a.countedDown(s.lock)}}
	}
	for _, t := range a.holdsOf(s.lock) {
		if s.reads && t.Reads {
			continue
		}
		to := t.end
		// The new master does not have a hold that a planned failover has lost.
		if (t.err != "" || t.noisy || t.lost != 0) && !(a.Planned && t.lost != 0) {
			to = max(to, a.expiry(t))
		}
		taken = append(taken, span{t.Time, to})
	}
	if s.reads {
		for _, calls := range waits[side{lock: s.lock}] {
			taken = append(taken, calls...)
		}
		taken = append(taken, a.queuedWriters(s.lock)...)
		for _, deaths := range a.deaths {
			for _, death := range deaths {
				taken = append(taken, span{death, death + int64(writerMark) + 50*ms})
			}
		}
	}
	return slices.Concat(taken, a.orphans(s), a.frozenGrants(s))
}

// expiry is when a lease that may still run is over for certain.
func (a *analysis) expiry(t *tenure) (at int64) {
	for _, op := range a.byOwner[t.Owner] {
		if !strings.HasSuffix(op.Verb, ".release") {
			end := op.Time
			if end == 0 {
				end = op.Call
			}
			at = max(at, end+max(op.Lease, t.Lease)+50*ms)
		}
	}
	return at
}

// orphans are acquisitions that Redis confirmed, or may have executed, for a process
// that was killed before it had a hold of them: nobody takes those back.
func (a *analysis) orphans(s side) (taken []span) {
	known := map[string]bool{}
	for _, t := range a.holdsOf(s.lock) {
		known[t.Owner] = true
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

func (a *analysis) holdsOf(lock string) []*tenure {
	if a.locks == nil {
		a.locks = map[string][]*tenure{}
		for _, t := range a.holds {
			a.locks[t.Lock] = append(a.locks[t.Lock], t)
		}
	}
	return a.locks[lock]
}

// handOffs measures how long it took from a confirmed Unlock until the next one had the
// lock, where somebody was waiting.
func (a *analysis) handOffs() {
	for _, lock := range sortedKeys(a.ops) {
		holds := a.holdsOf(lock)
		for i := 1; i < len(holds); i++ {
			before, t := holds[i-1], holds[i]
			if before.Reads || t.Reads {
				continue // it may have waited for others
			}
			if strings.HasPrefix(lock, "hot:") && before.Owner == t.Owner {
				a.figures.HandOvers++ // these are never re-entered
			}
			if before.err == "" && !before.noisy && before.lost == 0 && t.Call < before.unlock && t.Time > before.unlock && !t.Polls {
				a.figures.HandOff.add(time.Duration(t.Time - before.unlock))
			}
		}
	}
}
