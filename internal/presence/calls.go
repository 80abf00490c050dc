package presence

import (
	"encoding/json"
	"time"

	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
)

// A heldLocks is what one context holds through one client.
type heldLocks struct {
	owners []string
	sides  map[waitgraph.Need]bool
}

// A heldCache evaluates each context once, however many calls share it. It is valid for one
// scan.
type heldCache map[holding.Carrier]heldLocks

// of returns the locks that w's context holds now. It leaves out permits, and the holds of
// other clients, which may be on another server where the same key is another lock.
func (cache heldCache) of(w *Wait) heldLocks {
	held, known := cache[w.Holds]
	if known || w.Holds == nil {
		return held
	}
	var owners []*holding.Owner
	for carrier := w.Holds; carrier != nil; {
		owners, carrier = carrier.Carried(owners)
	}
	held.sides = map[waitgraph.Need]bool{}
	for _, o := range owners {
		if o.Resource.Client != w.Locks[0].Client || o.Resource.Sharing == holding.Counted {
			continue
		}
		// Unlike EndCause, Activity never ends a hold, which would run user code here.
		if _, live := o.Activity(); live {
			held.owners, held.sides[needOf(o.Resource)] = append(held.owners, o.ID), true
		}
	}
	cache[w.Holds] = held
	return held
}

func needOf(r *holding.Resource) waitgraph.Need {
	return waitgraph.Need{Key: waitgraph.Key(r.Key), Mode: waitgraph.Mode(r.QueueName.Side)}
}

// needs returns the locks that the call has to wait for. That omits a lock that it
// reenters, or reads within its own write.
func (w *Wait) needs(held heldLocks) (needs []waitgraph.Need) {
	for _, r := range w.Locks {
		need := needOf(r)
		readsOwnWrite := need.Mode == waitgraph.Read && held.sides[waitgraph.Need{Key: need.Key, Mode: waitgraph.Write}]
		if !held.sides[need] && !readsOwnWrite && len(needs) < maxNeeds {
			needs = append(needs, need)
		}
	}
	return needs
}

// encodeCalls returns the field "calls" of the client key, which is empty if no wait is an
// edge of the wait-for graph, and the waits that it lists. The oldest ones have priority.
func encodeCalls(waits []*Wait) (field string, listed []*Wait) {
	text, cache, skipped := []byte{'['}, heldCache{}, 0
	for _, w := range waits {
		held := cache.of(w)
		if len(held.owners) == 0 {
			continue
		}
		call := waitgraph.Call{
			ID: w.id, Since: w.since.UTC().Truncate(time.Millisecond), Needs: w.needs(held), Holds: held.owners,
			Site: w.Site.String(), Detects: w.Abort != nil,
		}
		if len(call.Needs) == 0 {
			continue
		}
		encoded, _ := json.Marshal(call) // cannot fail for these field types
		if len(text)+len(encoded)+1 <= maxCallsSize {
			text, listed = append(append(text, encoded...), ','), append(listed, w)
		} else {
			skipped++
		}
		if len(listed)+skipped == maxEntries {
			break
		}
	}
	if len(listed) == 0 {
		return "", nil
	}
	text[len(text)-1] = ']'
	return string(text), listed
}
