package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The names under which the checks report violations. doc.go defines each one.
const (
	checkOverlap   = "overlap"   // concurrent holds, by the clock
	checkRegister  = "register"  // concurrent holds, by the register
	checkWindow    = "window"    // a hold was trusted beyond its window
	checkLoss      = "loss"      // a hold was lost without a cause
	checkLinear    = "linear"    // the replies are not linearizable
	checkUndecided = "undecided" // Porcupine timed out
	checkStall     = "stall"     // a waiter did not acquire a free lock
	checkOrder     = "order"     // a fair lock's waiter was overtaken
	checkLeak      = "leak"      // a resource was leaked
	checkBound     = "bound"     // an overlap after data loss was too long
	checkToken     = "token"     // a fencing token did not increase
	checkMinHold   = "minhold"   // a minimum hold time was cut short
	checkFinish    = "finish"    // a hold whose lock was missing lasted too long
	checkEarlyEnd  = "early"     // a grace period ended early without proof
	checkLatch     = "latch"     // a latch opened too early
)

// A violation is one broken guarantee.
type violation struct {
	Check string `json:"check"`
	Round string `json:"round"`
	Lock  string `json:"lock,omitempty"`
	At    int64  `json:"at"`
	Text  string `json:"text"`
}

// An analysis holds a history, indexed for the checks, and their results.
type analysis struct {
	round
	events     []event
	holds      []*holdRecord            // in the order of acquisition
	locks      map[string][]*holdRecord // the same, by lock
	byID       map[string]*holdRecord   // by hold
	ops        map[string][]event       // operations by lock
	byOwner    map[string][]event       // operations by owner
	countDowns map[string][]int64       // times, by latch
	faults     []event                  // the events of kindFault, except hostFaults
	exports    map[string][]event       // the events of kindExport, by lock
	epochs     map[string]*epochRecord  // by name
	stop       int64                    // when the workers were stopped
	deaths     map[string][]int64       // times, by worker
	freezes    []span                   // when a process or server was unresponsive
	stats      stats
	violations []violation
}

// A holdRecord is one outermost hold, from the return of Lock to its Unlock.
type holdRecord struct {
	event // the event of kindAcquired

	trustedUntil int64  // when it was last known to be held
	lost         int64  // when it first reported its loss
	unlock       int64  // when Unlock was called
	end          int64  // when Unlock returned
	token        int64  // its fencing token
	minHold      int64  // its minimum hold time
	err          string // the result of Unlock
	killed       bool   // its worker was killed, so its end is unknown
}

// analyze runs the checks that apply to the round on its history.
func analyze(r round, events []event) *analysis {
	a := &analysis{
		round: r, events: events, byID: map[string]*holdRecord{}, ops: map[string][]event{},
		byOwner: map[string][]event{}, deaths: map[string][]int64{}, exports: map[string][]event{},
		stats: newStats(r),
	}
	a.indexEpochs()
	a.indexEvents()
	a.findOverlaps()
	if !a.Lossy { // lost acquires let a semaphore exceed its size
		a.findExcessPermits()
	}
	a.findEarlyLatches()
	a.findRegisterConflicts()
	if !a.Lossy {
		a.findExceededWindows()
		a.findEarlyLosses()
	}
	if !a.Lossy || a.Planned {
		a.findStalls()
	}
	if !a.Lossy && !a.Failover {
		a.findNonLinearizable()
		a.findShortMinHolds()
		a.findLateLeaders()
	}
	a.findStaleTokens()
	if !a.Aborted {
		a.findLeaks()
	}
	a.findUntrustedGrants()
	if a.reliesOnGrace() { // elsewhere, faults hide replies from the client or from the history
		a.findLateFinishes()
		a.findUnprovenEnds()
	}
	if a.Failover {
		a.countRecoveries()
	} else if !a.Planned { // a failover loses queue entries
		a.findOvertakenWaiters()
	}
	a.measureHandOffs()
	a.countQueuedVictims()
	a.stats.Violations = len(a.violations)
	return a
}

func (a *analysis) violate(check, lock string, at int64, format string, args ...any) {
	a.violations = append(a.violations, violation{check, a.Name, lock, at, fmt.Sprintf(format, args...)})
}

// indexEvents sorts the events by time and builds the indexes.
func (a *analysis) indexEvents() {
	slices.SortStableFunc(a.events, func(x, y event) int { return cmp.Compare(x.Time, y.Time) })
	var freezes []span
	sent := map[string]event{}
	for _, e := range a.events {
		switch e.Kind {
		case kindAcquired:
			h := &holdRecord{event: e}
			a.byID[e.Hold] = h
			a.holds = append(a.holds, h)
			a.stats.addAcquire(e)
		case kindAcquireFailed:
			a.stats.addFailedAcquire(e)
		case kindStillHeld, kindLost, kindConflict, kindUnlocked, kindToken, kindMinHold:
			a.updateHold(e)
		case kindSent:
			sent[sentKey(e)] = e
		case kindOp:
			delete(sent, sentKey(e))
			a.addOperation(e)
		case kindFault:
			if faultNamed(hostFaults, e.What).name == "" { // those explain nothing
				a.faults = append(a.faults, e)
			}
			if e.Value == 0 {
				a.stats.addFault(e)
			}
		case kindExport:
			a.exports[e.Lock] = append(a.exports[e.Lock], e)
		case kindFreeze:
			freezes = append(freezes, freezeSpan(e))
		case kindDeath:
			a.deaths[e.Worker] = append(a.deaths[e.Worker], e.Time)
		case kindStop:
			a.stop = e.Time
		case kindForce:
			a.stats.Forced++
		case kindStat:
			a.stats.addStat(e)
		}
	}
	for _, e := range sent { // in flight when its process was killed
		e.Kind, e.Unknown = kindOp, true
		a.addOperation(e)
	}
	if a.stop == 0 && len(a.events) > 0 {
		a.stop = a.events[len(a.events)-1].Time
	}
	a.freezes = merged(freezes)
	a.endKilledHolds()
}

func sentKey(e event) string { return fmt.Sprint(e.Worker, e.Verb, e.Owner, e.Count, e.Call) }

func (a *analysis) addOperation(e event) {
	if epoch := a.epochs[e.What]; epoch != nil && epoch.endAsked != 0 { // it may have ended early
		e.GraceEnd = min(e.GraceEnd, epoch.endAsked)
	}
	a.ops[e.Lock] = append(a.ops[e.Lock], e)
	a.byOwner[e.Owner] = append(a.byOwner[e.Owner], e)
	if strings.HasSuffix(e.Verb, ".renew") {
		a.stats.addRenewal(e)
	}
	if e.Untrusted != "" {
		a.stats.Untrusted++
	}
}

// updateHold applies an event to the hold that it describes.
func (a *analysis) updateHold(e event) {
	h := a.byID[e.Hold]
	if h == nil {
		return
	}
	h.trustedUntil = max(h.trustedUntil, e.TrustedUntil)
	switch e.Kind {
	case kindToken:
		h.token = e.Value
	case kindMinHold:
		h.minHold = e.Value
	case kindLost:
		if h.lost == 0 {
			h.lost = e.Time
		}
	case kindUnlocked:
		h.unlock, h.end, h.err = e.Call, e.Time, e.Err
		if e.Err == "lost" && h.lost == 0 {
			h.lost = e.Time
		}
	}
}

// endKilledHolds ends each hold without an Unlock at the death of its worker.
func (a *analysis) endKilledHolds() {
	for _, h := range a.holds {
		if h.end != 0 {
			continue
		}
		h.killed = true
		h.end = a.stop
		for _, death := range a.deaths[h.Worker] {
			if death > h.Time {
				h.end = min(h.end, death)
			}
		}
	}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (a *analysis) holdsOf(lock string) []*holdRecord {
	if a.locks == nil {
		a.locks = map[string][]*holdRecord{}
		for _, h := range a.holds {
			a.locks[h.Lock] = append(a.locks[h.Lock], h)
		}
	}
	return a.locks[lock]
}

func (a *analysis) locksOf(prefix string) []string {
	a.holdsOf("")
	return slices.DeleteFunc(sortedKeys(a.locks), func(lock string) bool { return !strings.HasPrefix(lock, prefix) })
}

func (a *analysis) diedIn(worker string, s span) bool {
	return slices.ContainsFunc(a.deaths[worker], func(death int64) bool { return s.from < death && death < s.to })
}
