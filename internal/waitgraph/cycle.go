package waitgraph

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// A Cycle is a deadlock. Each step waits for the lock that the next one holds, and the
// last step waits for that of the first.
type Cycle []Step

// A Step is one call in a cycle. Its strings come from Redis and may contain anything.
type Step struct {
	Client  string
	Process string
	Call    uint64        // Call.ID
	Site    string        // where the call was made; may be empty
	Waited  time.Duration // how long it has waited
	Holds   Key
	Owner   string // the owner under which it holds that lock
	Needs   Need

	node *node
}

func (n *node) step(holds Key, owner string, needs Need) Step {
	return Step{
		Client: n.client, Process: n.report.Process, Call: n.ID, Site: n.Site,
		Waited: max(0, n.report.At.Sub(n.Since)+n.report.Age),
		Holds:  holds, Owner: owner, Needs: needs, node: n,
	}
}

// String describes the cycle in one line of printable text.
func (c Cycle) String() string {
	steps := make([]string, len(c))
	for i, s := range c {
		steps[i] = fmt.Sprintf("%s holds %q and waits for %q", escape(s.Process), s.Holds, s.Needs.Key)
		if s.Site != "" {
			steps[i] += " at " + escape(s.Site)
		}
	}
	return strings.Join(steps, "; ")
}

// identity is equal for two cycles if they have the same calls and owners.
func (c Cycle) identity() string {
	var text strings.Builder
	for _, s := range c {
		fmt.Fprintf(&text, "%q %d %q %q ", s.Client, s.Call, s.Owner, s.Needs.Key)
	}
	return text.String()
}

// A Confirmer follows cycles through successive walks; see "Confirmation" in the package
// comment. The zero value is ready to use. It is not safe for concurrent use.
type Confirmer struct {
	// baselines has the sequence number of each client, by cycle and client.
	baselines map[string]map[string]int64
}

// Confirm returns those cycles of g that are proven to be deadlocks. Pass the cycles of a
// new walk about every second: the others are confirmed within about three seconds, or
// disappear. A cycle that is missing from one call starts over.
func (c *Confirmer) Confirm(ctx context.Context, g *Graph, cycles []Cycle) (confirmed []Cycle, err error) {
	baselines := map[string]map[string]int64{}
	var unknown []Cycle
	var clients []string
	for _, cycle := range cycles {
		id := cycle.identity()
		if baseline, known := c.baselines[id]; known {
			if baselines[id] = baseline; cycle.isNewerThan(baseline) {
				confirmed = append(confirmed, cycle)
			}
			continue
		}
		unknown = append(unknown, cycle)
		for _, s := range cycle {
			clients = append(clients, s.Client)
		}
	}
	c.baselines = baselines
	if len(unknown) == 0 {
		return confirmed, nil
	}
	reports, err := g.source.Reports(ctx, unread[bool](clients, nil))
	for _, cycle := range unknown {
		if baseline := cycle.baseline(reports); baseline != nil {
			baselines[cycle.identity()] = baseline
		}
	}
	return confirmed, err
}

// baseline returns the sequence numbers of c's clients, or nil if a report is missing.
func (c Cycle) baseline(reports map[string]Report) map[string]int64 {
	baseline := map[string]int64{}
	for _, s := range c {
		report, found := reports[s.Client]
		if !found {
			return nil
		}
		baseline[s.Client] = report.Seq
	}
	return baseline
}

// isNewerThan reports whether all of c's reports were collected after baseline was read.
func (c Cycle) isNewerThan(baseline map[string]int64) bool {
	for _, s := range c {
		if s.node.report.Seq-2 < baseline[s.Client] {
			return false
		}
	}
	return true
}
