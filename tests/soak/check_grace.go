package main

import (
	"slices"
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
// period that is too long or has no cause explains nothing.
func (a *analysis) gracePeriods() (periods []span) {
	length := int64(a.gracePeriod())
	for _, e := range a.events {
		if e.Kind != kindGrace || e.Value > length {
			continue
		}
		began := e.Call + e.Value - length // at the earliest
		if slices.ContainsFunc(a.faults, func(f event) bool {
			return f.Call < e.Time && began < f.Time+latestGraceStart && (losesData(f.What) || slices.Contains(epochFaults, f.What))
		}) {
			periods = append(periods, span{began, e.Time + e.Value + int64(graceShort)})
		}
	}
	return merged(periods)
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
