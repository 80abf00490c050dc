package main

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// epochFaults are the faults that restart, promote or flush a master, apart from those of
// the failover rounds. Only the rounds with a stall check matter.
var epochFaults = []string{
	"kill -9", "loading", "Sentinel failover", "cluster failover", "planned failover",
	"one server of five killed", "two servers of five killed",
}

// latestGraceStart is how long after a fault its grace period may start. That takes a
// witness, which further faults can delay.
const latestGraceStart = 5 * second

// gracePeriods returns the times in which a failover grace period explains a stall. A
// witness must have shown the period, and it must follow a fault that ends an epoch, so a
// period that is too long or has no cause explains nothing. Nor does one whose end the worker
// has seen.
func (a *analysis) gracePeriods() (periods []span) {
	length := int64(a.gracePeriod())
	for _, e := range a.events {
		if e.Kind != kindGrace || e.Value > length {
			continue
		}
		began := e.Call + e.Value - length // at the earliest
		if slices.ContainsFunc(a.faults, func(f event) bool {
			return f.Call < e.Time && began < f.Time+latestGraceStart && (losesData(f.What) || f.What == handedOver || slices.Contains(epochFaults, f.What))
		}) {
			end := e.Time + e.Value
			if epoch := a.epochs[e.What]; epoch != nil && epoch.endSeen[e.Worker] != 0 {
				end = min(end, epoch.endSeen[e.Worker])
			}
			periods = append(periods, span{began, end + int64(graceShort)})
		}
	}
	return merged(periods)
}

// An epochRecord is what the witnesses have shown of one epoch.
type epochRecord struct {
	marker   string
	began    int64            // when its first witness was sent
	endAsked int64            // when the first one was sent that showed the end of its period, or 0
	ended    int64            // when the first reply showed that, or 0
	endSeen  map[string]int64 // the same by worker
}

func (a *analysis) indexEpochs() {
	a.epochs = map[string]*epochRecord{}
	for _, e := range a.events {
		if e.Kind != kindEpoch {
			continue
		}
		epoch := cmp.Or(a.epochs[e.What], &epochRecord{marker: e.Lock, began: e.Call, endSeen: map[string]int64{}})
		a.epochs[e.What], epoch.began = epoch, min(epoch.began, e.Call)
		if e.Value == 1 {
			epoch.endAsked, epoch.ended = min(cmp.Or(epoch.endAsked, e.Call), e.Call), min(cmp.Or(epoch.ended, e.Time), e.Time)
			epoch.endSeen[e.Worker] = e.Time
		}
	}
}

// endedEarly reports whether the period of the named epoch was over a second too short. That
// allows for a first witness whose reply was lost.
func (a *analysis) endedEarly(name string) bool {
	epoch := a.epochs[name]
	return epoch != nil && epoch.ended != 0 && epoch.ended < epoch.began+int64(a.gracePeriod())-second
}

// findUnprovenEnds reports grace periods that ended early without a lossless failover, or before
// the end of the period that this failover interrupted.
func (a *analysis) findUnprovenEnds() {
	for _, name := range sortedKeys(a.epochs) {
		if !a.endedEarly(name) {
			continue
		}
		epoch := a.epochs[name]
		isHandover := func(f event) bool {
			return (f.What == handedOver || f.What == flushedAndHandedOver) && f.Call < epoch.ended && epoch.began < f.Time+latestGraceStart
		}
		isUnfinished := func(e event) bool {
			return e.Kind == kindGrace && e.Lock == epoch.marker && e.Time < epoch.ended && epoch.ended < e.Call+e.Value-50*ms && !a.endedEarly(e.What)
		}
		switch {
		case !slices.ContainsFunc(a.faults, isHandover):
			a.violate(checkEarlyEnd, epoch.marker, epoch.ended, "the grace period of %s ended early without a lossless failover", name)
		case slices.ContainsFunc(a.events, isUnfinished):
			a.violate(checkEarlyEnd, epoch.marker, epoch.ended, "the grace period of %s ended before that of an earlier epoch", name)
		default:
			a.stats.EarlyEnds++
		}
	}
}

// The limits of a hold whose lock is missing; see internal/holding/missing.go.
const (
	maxUndecided = 500 * ms // until the client knows whether a grace period protects it
	finishMargin = second
	maxFinish    = 4 * second
)

// findLateFinishes reports holds that were trusted after a renewal had found their lock missing,
// unless a grace period protected them and they reported the loss.
func (a *analysis) findLateFinishes() {
	periods := slices.DeleteFunc(slices.Clone(a.events), func(e event) bool { return e.Kind != kindGrace || a.endedEarly(e.What) })
	for _, h := range a.holds {
		i := slices.IndexFunc(a.byOwner[h.Owner], func(op event) bool {
			return strings.HasSuffix(op.Verb, ".renew") && op.Call > h.Time && len(op.Reply) > 0 && op.Reply[0] == -1
		})
		if i < 0 || strings.HasPrefix(h.Lock, "extend:") { // Extend may have given up before the reply
			continue
		}
		found := a.byOwner[h.Owner][i].Time
		limit := found + maxUndecided
		if h.trustedUntil <= limit+int64(maxLossReportDelay) {
			continue
		}
		for _, e := range periods {
			if e.Worker == h.Worker && e.Call < h.trustedUntil {
				limit = max(limit, min(found+maxFinish, e.Time+e.Value-finishMargin))
			}
		}
		switch {
		case h.trustedUntil > limit+int64(maxLossReportDelay+a.frozenIn(span{found, h.trustedUntil})):
			a.violate(checkFinish, h.Lock, limit, "%s was trusted for %v after its lock was found missing, the limit is %v",
				h.Hold, time.Duration(h.trustedUntil-found), time.Duration(limit-found))
		case h.lost == 0 && !h.killed:
			a.violate(checkFinish, h.Lock, h.end, "%s did not report that its lock was missing", h.Hold)
		case limit > found+maxUndecided:
			a.stats.Continued++
		}
	}
}

// locksAwaiting returns the locks whose operations a fault of a check may have delayed.
// These are in its pipeline, or were granted just before, because a read of the marker
// that proves nothing is followed by a witness.
func (a *analysis) locksAwaiting(fault event) (locks []string) {
	const followUp = int64(50 * time.Millisecond)
	for lock, ops := range a.ops {
		if slices.ContainsFunc(ops, func(op event) bool {
			return op.Call <= fault.Time && fault.Time <= op.Time+followUp && op.Worker == fault.Worker &&
				(fault.Time <= op.Time || fault.Verb == verbWitness && op.mayHaveAcquired())
		}) {
			locks = append(locks, lock)
		}
	}
	return locks
}
