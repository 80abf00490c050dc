package waitgraph

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// A Confirmer follows cycles through successive walks; see "Confirmation" in the package
// comment. The zero value is ready to use. It is not safe for concurrent use.
type Confirmer struct {
	snapshots []snapshot // oldest first
}

// maxSnapshots leaves time for two reports of every client, even at several walks a second.
const maxSnapshots = 20

// A snapshot is what a Confirmer knows about the instant T at which a walk ended.
type snapshot struct {
	calls map[callID]bool  // began before T
	seqs  map[string]int64 // by client; read after T
}

// A callID identifies a call across walks. A call counts as a new one if its edges change,
// because a hold in its context has ended or a quorum hold has regained a member.
type callID struct {
	client, holds string
	id            uint64
	needs         int
}

func newCallID(client string, c Call) callID {
	return callID{client: client, holds: strings.Join(c.Holds, " "), id: c.ID, needs: len(c.Needs)}
}

// Confirm returns the cycles of g that find selects and that are proven to be deadlocks.
// Pass a new walk about every second: a deadlock is then confirmed within about three
// seconds.
//
// find sees only the calls that an earlier walk also reached, so that calls which come and
// go cannot hide a lasting cycle.
func (c *Confirmer) Confirm(ctx context.Context, g *Graph, find func(*Graph) []Cycle) (confirmed []Cycle, err error) {
	if len(g.Cycles()) == 0 {
		c.snapshots = nil
		return nil, nil
	}
	listed := map[*node]bool{}
	for _, s := range slices.Backward(c.snapshots) {
		lasting := *g
		lasting.nodes = slices.DeleteFunc(slices.Clone(g.nodes), func(n *node) bool { return !s.calls[n.callID] })
		for _, cycle := range find(&lasting) {
			if !listed[cycle[0].node] && s.proves(cycle) {
				confirmed = append(confirmed, cycle)
				for _, step := range cycle {
					listed[step.node] = true
				}
			}
		}
	}
	return confirmed, c.takeSnapshot(ctx, g)
}

// takeSnapshot adds a snapshot of g, unless the latest one has all of its calls.
func (c *Confirmer) takeSnapshot(ctx context.Context, g *Graph) error {
	isNew := func(n *node) bool { return len(c.snapshots) == 0 || !c.snapshots[len(c.snapshots)-1].calls[n.callID] }
	if !slices.ContainsFunc(g.nodes, isNew) {
		return nil
	}
	s := snapshot{calls: map[callID]bool{}, seqs: map[string]int64{}}
	owners := map[string]string{} // any one for each client, because no calls are needed
	for owner := range g.carriers {
		owners[ClientOf(owner)] = owner
	}
	reports, err := g.source.Carriers(ctx, slices.Collect(maps.Values(owners)))
	for _, n := range g.nodes {
		if report, found := reports[n.client]; found {
			s.calls[n.callID], s.seqs[n.client] = true, report.Seq
		}
	}
	c.snapshots = append(c.snapshots[max(0, len(c.snapshots)+1-maxSnapshots):], s)
	return err
}

// proves reports whether all of the cycle's reports were collected after the snapshot.
func (s snapshot) proves(cycle Cycle) bool {
	return !slices.ContainsFunc(cycle, func(step Step) bool { return step.node.report.Seq-2 < s.seqs[step.Client] })
}
