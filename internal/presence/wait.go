package presence

import (
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/callsite"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/waitgraph"
	"github.com/holdfast-go/holdfast/tracing"
)

// A Wait is a call in progress whose context carries holds, or whose span is recorded. Its
// exported fields must not change after Watch.
type Wait struct {
	Locks []*holding.Resource // the call needs all of them
	Holds []*holding.Owner    // the owners of the same client that its context carries
	Site  callsite.Site
	Span  tracing.Acquire // zero unless it is recorded
	// Abort makes the call fail with err. It is nil without deadlock detection. It may be
	// called after the call has returned.
	Abort func(err error)

	id         uint64
	since      time.Time
	prev, next *Wait // guarded by waitList.mu
	links      linkState
}

// A waitList is the Waits of a client, oldest first.
type waitList struct {
	mu         sync.Mutex
	head, tail *Wait
	lastID     uint64
}

// Watch registers a call until Unwatch. It has no effect in Redis for the first second.
func (p *Presence) Watch(w *Wait) {
	l := &p.watched
	l.mu.Lock()
	l.lastID++
	w.id, w.since, w.prev = l.lastID, time.Now(), l.tail
	if l.tail == nil {
		l.head = w
	} else {
		l.tail.next = w
	}
	l.tail = w
	l.mu.Unlock()
	p.ScheduleScan()
}

// Unwatch reverses Watch. It must be called exactly once, before the call returns.
func (p *Presence) Unwatch(w *Wait) {
	l := &p.watched
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.prev == nil {
		l.head = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		l.tail = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.prev, w.next = nil, nil
}

// before returns the waits that began before cutoff, and whether there is any wait at all.
func (l *waitList) before(cutoff time.Time) (waits []*Wait, watching bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for w := l.head; w != nil && !w.since.After(cutoff); w = w.next {
		waits = append(waits, w)
	}
	return waits, l.head != nil
}

// state returns the locks that the call needs, and the owners in its context that still
// hold theirs. It omits a lock that the call reenters, or reads within its own write,
// because the call does not wait for that owner.
func (w *Wait) state() (needs []waitgraph.Need, holds []string) {
	held := map[string][]waitgraph.Mode{}
	for _, o := range w.Holds {
		if o.EndCause() == nil && o.Count() > 0 {
			holds = append(holds, o.ID)
			held[o.Key] = append(held[o.Key], waitgraph.Mode(o.Driver.Side()))
		}
	}
	for _, r := range w.Locks {
		mode := waitgraph.Mode(r.Driver.Side())
		enters := slices.Contains(held[r.Key], mode) || mode == waitgraph.Read && slices.Contains(held[r.Key], waitgraph.Write)
		if !enters && len(needs) < maxNeeds {
			needs = append(needs, waitgraph.Need{Key: waitgraph.Key(r.Key), Mode: mode})
		}
	}
	return needs, holds
}

// encodeCalls returns the field "calls" of the client key, which is empty if no wait is an
// edge of the wait-for graph, and the waits that it lists. The oldest ones have priority.
func encodeCalls(waits []*Wait) (field string, listed []*Wait) {
	text := []byte{'['}
	skipped := 0
	for _, w := range waits {
		if len(w.Holds) == 0 {
			continue
		}
		call := waitgraph.Call{
			ID: w.id, Since: w.since.UTC().Truncate(time.Millisecond), Site: w.Site.String(), Detects: w.Abort != nil,
		}
		if call.Needs, call.Holds = w.state(); len(call.Needs) == 0 || len(call.Holds) == 0 {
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
