package main

import (
	"fmt"
	"maps"
	"slices"
)

// minFaultsPerType is how often each type of fault must occur in a run.
const minFaultsPerType = 3

// checkMinimums marks a run as invalid if it did too little work.
func (r *report) checkMinimums(s settings) {
	require := func(what string, got, want int) {
		if got < want {
			r.Invalid = append(r.Invalid, fmt.Sprintf("%d %s, at least %d are needed", got, what, want))
		}
	}
	if s.failover || s.short {
		r.checkFailoverMinimums(s, require)
	}
	if s.failover {
		return
	}
	total := r.Total
	if s.short {
		require("acquires", total.Acquired, 15_000)
		require("faults", total.AllFaults, 300)
	} else {
		acquired, seconds := total.Acquired-r.Grace.Acquired, total.Seconds-r.Grace.Seconds // it mostly pauses
		require("acquires per minute", int(float64(acquired)/seconds*60), 20_000)
	}
	require("grace periods after which grants resumed", r.Grace.Resumed, 2)
	require("holds that ended in a grace period", r.Grace.LostToDataLoss, 1)
	require("missing holds that continued in a grace period", r.Grace.Continued, 1)
	require("grace periods that ended early", r.Grace.EarlyEnds, 1)
	for _, what := range allFaultNames() {
		require("faults of the type "+what, total.Faults[what], minFaultsPerType)
	}
	require("failovers", total.Faults["Sentinel failover"]+total.Faults["cluster failover"]+
		total.Faults["master killed"]+total.Faults["cluster master killed"], 2)
	for _, what := range append(slices.Sorted(maps.Values(waiterTypes)), restingWaiter) {
		require("killed waiters in a queue of the type "+what, total.QueuedKilled[what], 1)
		require("stopped waiters in a queue of the type "+what, total.QueuedStopped[what], 1)
	}
	require("waiters of one queue killed or stopped together", total.QueuedTogether, 2)
	require("queued attempts from further lanes", total.LaneAttempts, 10)
	require("slot moves", total.Faults["slot move"], 10)
	require("histories that Porcupine decided", total.Histories-total.Undecided, 10)
}

// checkFailoverMinimums checks the minimums of the rounds with both options.
func (r *report) checkFailoverMinimums(s settings, require func(what string, got, want int)) {
	total := r.Failover
	minutes := total.Seconds / 60
	require("acquires with both options", total.Acquired, int(500*minutes))
	require("data losses after which grants resumed", total.Resumed, max(1, int(minutes)))
	require("untrusted replies", total.Untrusted, 1)
	require("rounds that did not end early", r.Total.Rounds-len(r.Stuck), r.Total.Rounds*9/10)
	if s.short {
		return
	}
	require("holds that a data loss ended early", total.LostToDataLoss, 1)
	for _, fault := range failoverFaults("cluster") {
		require("faults of the type "+fault.name, total.Faults[fault.name], int(minutes/10))
	}
}

// allFaultNames returns the names of all faults outside the failover rounds.
func allFaultNames() (kinds []string) {
	for _, faults := range [][]fault{
		linkFaults, workerFaults, waiterFaults, serverFaults, sentinelFaults, clusterFaults, quorumFaults,
		lossyServerFaults, lossySentinelFaults, lossyClusterFaults, plannedFaults, hostFaults,
	} {
		for _, f := range faults {
			kinds = append(kinds, f.name)
		}
	}
	for _, list := range commandFaults(false, 1) {
		for _, c := range list {
			kinds = append(kinds, c.Decision.String())
		}
	}
	slices.Sort(kinds)
	return slices.Compact(kinds)
}
