package inspect

import (
	"context"
	"slices"

	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// A call that waits without the context of a hold publishes no edge of the wait-for graph.
// This file infers such edges from the lists of holds and waits. They are guesses, and may
// be seconds old, so their cycles are only possible deadlocks. The lists omit holds and
// waits of under a second, and have at most a client's 250 oldest holds. They are published
// later if the watchdog timeout is longer.

// firstInferredID is the lowest ID of an inferred call. No client counts that far.
const firstInferredID = 1 << 63

// inferCalls returns a call for each hold that seems to depend on a wait of its client,
// unless a published call says so already.
func inferCalls(report presence.Report) (calls []waitgraph.Call) {
	for i, hold := range report.Holds {
		wait := hold.AcquirerWaits
		if wait.Key == "" {
			wait = soleWait(report)
		}
		isPublished := slices.ContainsFunc(report.Calls, func(c waitgraph.Call) bool {
			return slices.Contains(c.Holds, hold.Owner) &&
				slices.ContainsFunc(c.Needs, func(need waitgraph.Need) bool { return need.Key == wait.Key })
		})
		if wait.Key != "" && !isPublished {
			calls = append(calls, waitgraph.Call{
				ID: firstInferredID + uint64(i), Since: wait.Since, Site: wait.Site,
				Needs: []waitgraph.Need{wait.Need}, Holds: []string{hold.Owner},
			})
		}
	}
	return calls
}

// soleWait returns the wait of a client that lists only one hold and one later wait, and
// otherwise zero. It covers a holder that waits for another goroutine, and clients that do
// not publish what their acquirers wait for.
//
// A wait for the same lock or at the same line is ordinary contention, as when standbys
// wait for each other's partitions.
func soleWait(report presence.Report) presence.AcquirerWait {
	if len(report.Holds) != 1 || len(report.Waits) != 1 {
		return presence.AcquirerWait{}
	}
	hold, wait := report.Holds[0], report.Waits[0]
	if wait.Since.Before(hold.Since) || wait.Lock == hold.Lock || wait.Site != "" && wait.Site == hold.Site {
		return presence.AcquirerWait{}
	}
	return presence.AcquirerWait{Need: waitgraph.Need{Key: waitgraph.Key(wait.Lock)}, Since: wait.Since, Site: wait.Site}
}

// possibleCycles returns the cycles with an inferred call that can be reached from the
// scanned clients or from the named locks.
func (r *Reader) possibleCycles(ctx context.Context, scanned map[string]Client, names []string) ([]Deadlock, error) {
	var clients []string
	for id, client := range scanned {
		if client.hasInferredCalls {
			clients = append(clients, id)
		}
	}
	g, err := r.walk(ctx, clients, names, withInferred)
	return g.describe(slices.DeleteFunc(g.Cycles(), func(cycle waitgraph.Cycle) bool {
		return !slices.ContainsFunc(cycle, func(s waitgraph.Step) bool { return s.Call >= firstInferredID })
	}), names), err
}
