package waitgraph

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/abridge"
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
		steps[i] = fmt.Sprintf("%s holds %q and waits for %q",
			escape(s.Process), abridge.Name(string(s.Holds)), abridge.Name(string(s.Needs.Key)))
		if s.Site != "" {
			steps[i] += " at " + escape(s.Site)
		}
	}
	return strings.Join(steps, "; ")
}
