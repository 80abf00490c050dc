package relay

import (
	"context"
	"sync"
	"time"
)

// A Relay has the queues of one client. They are separate, so that a blocked exporter does
// not stop the logs and metrics that would reveal the trouble. The zero value is ready to use.
type Relay struct{ Logs, Spans, Metrics Queue }

// Flush waits until all queues are empty or ctx is done.
func (r *Relay) Flush(ctx context.Context) {
	r.Spans.Flush(ctx)
	r.Metrics.Flush(ctx)
	r.Logs.Flush(ctx) // last, because the others may log
}

// settleLimit is how long a healthy sink may take to catch up.
const settleLimit = 100 * time.Millisecond

// Settle gives healthy sinks time to record what the relays have queued, because the program
// may exit when the current call returns. It waits for at most settleLimit in total, and
// ignores a nil relay.
func Settle(relays ...*Relay) {
	deadline := time.Now().Add(settleLimit)
	for _, r := range relays {
		if r != nil {
			r.Spans.Settle(deadline)
			r.Metrics.Settle(deadline)
			r.Logs.Settle(deadline) // last, because the others may log
		}
	}
}

// A queue is full if it has maxBacklog entries and the oldest has waited for maxDelay. Its
// length alone would not do, because 100,000 holds can be lost faster than a healthy sink
// records them.
const (
	maxBacklog = 1000
	maxDelay   = 5 * time.Second
)

// A Queue runs functions in order on one goroutine, which exists only while there are any.
// The functions must not panic. The zero value is ready to use, and it is safe for concurrent
// use.
type Queue struct {
	// OnDropped, if not nil, is called on that goroutine with the number of functions that Add
	// has refused, once the queue has caught up. It must be set before the queue is used.
	OnDropped func(n int)

	mu      sync.Mutex
	entries []entry // the first one is running
	dropped int
	empty   chan struct{} // closed when entries becomes empty; nil until Flush needs it
}

type entry struct {
	run   func()
	added time.Time
}

// Add queues fn, unless the queue is full. It never blocks.
func (q *Queue) Add(fn func()) (added bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.entries) >= maxBacklog && time.Since(q.entries[0].added) >= maxDelay {
		q.dropped++
		return false
	}
	q.push(fn)
	return true
}

// AddAlways is Add without a limit, for a caller that has at most one function waiting.
func (q *Queue) AddAlways(fn func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.push(fn)
}

// push appends fn and starts the goroutine if necessary. q.mu must be held.
func (q *Queue) push(fn func()) {
	if q.entries = append(q.entries, entry{fn, time.Now()}); len(q.entries) == 1 {
		go func() { // ends when the queue is empty
			for next := fn; next != nil; next = q.advance() {
				next()
			}
		}()
	}
}

// advance removes the function that has just returned. It returns the next one, or nil.
func (q *Queue) advance() (next func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n := q.dropped; len(q.entries) == 1 && n > 0 && q.OnDropped != nil {
		q.dropped = 0
		return func() { q.OnDropped(n) }
	}
	q.entries[0] = entry{}
	if q.entries = q.entries[1:]; len(q.entries) > 0 {
		return q.entries[0].run
	}
	if q.empty != nil {
		close(q.empty)
	}
	q.entries, q.empty = nil, nil
	return nil
}

// Flush waits until the queue is empty or ctx is done.
func (q *Queue) Flush(ctx context.Context) {
	q.mu.Lock()
	if q.empty == nil && len(q.entries) > 0 {
		q.empty = make(chan struct{})
	}
	empty := q.empty
	q.mu.Unlock()
	if empty == nil {
		return
	}
	select {
	case <-empty:
	case <-ctx.Done():
	}
}

// Settle waits until the queue is empty or the deadline has passed. It also stops once the
// entry that is running is settleLimit old, so the delays of successive calls do not add up
// behind a blocked sink.
func (q *Queue) Settle(deadline time.Time) {
	var limit time.Duration
	q.mu.Lock()
	if len(q.entries) > 0 {
		limit = min(time.Until(deadline), settleLimit-time.Since(q.entries[0].added))
	}
	q.mu.Unlock()
	if limit > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		q.Flush(ctx)
	}
}
