package interop

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Go and Java waiters of a fair lock stand in one queue, and are served in arrival order,
// even if others time out or are interrupted. A single attempt does not overtake them.
// Each side gives its entries the expiry that the other expects, and Go renews its own.
func TestGoAndJavaWaitersShareOneFairQueue(t *testing.T) {
	runCases(t, []testCase{
		{"queue: served in order", "fair", servedInOrder},
		{"queue: consecutive waiters of one side", "fair", consecutiveWaiters},
		{"queue: a waiter times out", "fair", waiterTimesOut},
		{"queue: a waiter is interrupted", "fair", waiterIsInterrupted},
		{"queue: a single attempt does not overtake", "fair", singleAttemptDoesNotOvertake},
		{"queue: scores", "fair", scores},
		{"queue: entries are renewed", "fair", entriesAreRenewed},
	})
}

// A fairQueue tracks the waiters that a test has added to a fair lock's queue.
type fairQueue struct {
	f       *fixture
	names   []string
	pending []<-chan result
	handles []*handle
}

// enqueue starts an acquisition, and returns once the waiter is in the queue.
func (q *fairQueue) enqueue(h *handle, op string, wait time.Duration) {
	q.f.Helper()
	before := q.f.queueLength(q.f.name)
	q.handles = append(q.handles, h)
	q.names = append(q.names, fmt.Sprintf("%s waiter %d", h.side, len(q.names)+1))
	q.pending = append(q.pending, h.begin(op, wait, 0))
	redistest.Eventually(q.f, 10*time.Second, q.names[len(q.names)-1]+" is in the queue", func() bool {
		return q.f.queueLength(q.f.name) == before+1
	})
}

// wantServed checks that the waiters with the given indexes acquire the lock in that
// order. Each unlocks immediately. It returns the intervals between the acquisitions.
func (q *fairQueue) wantServed(limit time.Duration, want ...int) (intervals []time.Duration) {
	q.f.Helper()
	type turn struct {
		waiter int
		got    result
	}
	turns := make(chan turn, len(want))
	for _, i := range want {
		go func() { // callLimit bounds it
			got := <-q.pending[i]
			if got.err == nil {
				got.err = q.handles[i].do(call{"unlock", q.handles[i].lock, 0, 0}).err
			}
			turns <- turn{i, got}
		}()
	}
	limit = redistest.Limit(limit)
	var order []turn
	for range want {
		select {
		case next := <-turns:
			if next.got.err != nil || !next.got.ok {
				q.f.Errorf("%s: got %v, %v, want the lock", q.names[next.waiter], next.got.ok, next.got.err)
			}
			order = append(order, next)
		case <-time.After(limit):
			q.f.Fatalf("waiters served within %v: got %d, want %d", limit, len(order), len(want))
		}
	}
	slices.SortFunc(order, func(x, y turn) int { return int(x.got.end - y.got.end) })
	var got []int
	last := now()
	for i, next := range order {
		got = append(got, next.waiter)
		if i > 0 {
			intervals = append(intervals, time.Duration(next.got.end-last))
		}
		last = next.got.end
	}
	if !slices.Equal(got, want) {
		q.f.Errorf("order of acquisitions: got %v, want %v (waiters: %v)", got, want, q.names)
	}
	return intervals
}

// Waiters that alternate between the sides are served in arrival order.
func servedInOrder(f *fixture) {
	holder := f.newHandle(f.first)
	holder.acquire(0)
	q := fairQueue{f: f}
	for i := range 8 {
		q.enqueue(f.newHandle([]client{f.second, f.first}[i%2]), "lock", 0)
	}
	holder.unlock()
	q.wantServed(20*time.Second, 0, 1, 2, 3, 4, 5, 6, 7)
	f.wantNoKeys()
}

// Consecutive waiters of one side, with and without a timeout, are served in arrival
// order.
func consecutiveWaiters(f *fixture) {
	holder := f.newHandle(f.second)
	holder.acquire(0)
	q := fairQueue{f: f}
	q.enqueue(f.newHandle(f.first), "lock", 0)
	q.enqueue(f.newHandle(f.first), "tryLock", 30*time.Second)
	q.enqueue(f.newHandle(f.second), "tryLock", 30*time.Second)
	q.enqueue(f.newHandle(f.second), "lock", 0)
	q.enqueue(f.newHandle(f.first), "lock", 0)
	holder.unlock()
	q.wantServed(20*time.Second, 0, 1, 2, 3, 4)
	f.wantNoKeys()
}

// Waiters that time out at the head, middle and tail do not change the others' order.
func waiterTimesOut(f *fixture) {
	holder := f.newHandle(f.first)
	holder.acquire(0)
	q := fairQueue{f: f}
	for i := range 6 {
		h := f.newHandle([]client{f.second, f.first}[i%2])
		if i == 0 || i == 3 || i == 5 {
			q.enqueue(h, "tryLock", 2*redistest.ShortLease)
		} else {
			q.enqueue(h, "lock", 0)
		}
	}
	for _, i := range []int{0, 3, 5} {
		if got := f.await(q.pending[i], 10*time.Second); got.err != nil || got.ok {
			f.Errorf("%s: got %v, %v, want false", q.names[i], got.ok, got.err)
		}
	}
	redistest.Eventually(f, 5*time.Second, "the waiters that timed out have left the queue", func() bool { return f.queueLength(f.name) == 3 })
	holder.unlock()
	q.wantServed(20*time.Second, 1, 2, 4)
	f.wantNoKeys()
}

// A canceled Go waiter leaves the queue. An interrupted Java waiter's entry remains until
// it expires. In both cases the other waiters are served in order.
func waiterIsInterrupted(f *fixture) {
	short := settings{watchdog: redistest.ShortLease, fairWait: 3 * time.Second}
	first, second := f.withSettings(f.first, short), f.withSettings(f.second, short)
	holder := f.newHandle(first)
	holder.acquire(0)
	q := fairQueue{f: f}
	q.enqueue(f.newHandle(second), "lock", 0)
	q.enqueue(f.newHandle(first), "lockInterruptibly", 0) // interrupted below
	q.enqueue(f.newHandle(second), "lock", 0)
	q.enqueue(f.newHandle(first), "lock", 0)
	q.handles[1].interrupt()
	if got := f.await(q.pending[1], 5*time.Second); got.err == nil {
		f.Errorf("interrupted lock call: got %v, want an error", got.ok)
	}
	if q.handles[1].side == "Go" {
		redistest.Eventually(f, 5*time.Second, "the Go waiter has left the queue", func() bool { return f.queueLength(f.name) == 3 })
	}
	holder.unlock()
	q.wantServed(30*time.Second, 0, 2, 3)
	f.wantNoKeys()
}

// entryTTL returns the time until the owner's queue entry expires, or 0 if it has none.
func (f *fixture) entryTTL(owner string) time.Duration {
	f.Helper()
	scores, err := f.deployment.admin.ZRangeWithScores(f.Context(), prefixedName("redisson_lock_timeout", f.name), 0, -1).Result()
	if err != nil {
		f.Fatal(err)
	}
	for _, z := range scores {
		if z.Member == owner {
			return time.Until(time.UnixMilli(int64(z.Score)))
		}
	}
	return 0
}

// A tryLock without a wait fails while others are queued, and leaves no queue entry.
func singleAttemptDoesNotOvertake(f *fixture) {
	holder := f.newHandle(f.first)
	holder.acquire(0)
	q := fairQueue{f: f}
	q.enqueue(f.newHandle(f.second), "lock", 0)
	for _, p := range []client{f.first, f.second} {
		f.newHandle(p).wantTry(false)
	}
	if n := f.queueLength(f.name); n != 1 {
		f.Errorf("queue length: got %d, want 1", n)
	}
	holder.unlock()
	q.wantServed(5*time.Second, 0)
	f.wantNoKeys()
}

// Go waiters renew their three-second queue entries for as long as they wait, both ahead
// of and behind a Java waiter.
func entriesAreRenewed(f *fixture) {
	with := settings{waiterLease: redistest.ShortLease}
	holder := f.newHandle(f.first)
	holder.acquire(0)
	q := fairQueue{f: f}
	goSide := f.deployment.client(f.T, "Go", with)
	q.enqueue(f.newHandle(goSide), "lock", 0)
	q.enqueue(f.newHandle(f.deployment.client(f.T, "Java", settings{})), "lock", 0)
	q.enqueue(f.newHandle(goSide), "lock", 0)
	time.Sleep(5 * time.Second)
	if n := f.queueLength(f.name); n != 3 {
		f.Errorf("queue length after 5 s: got %d, want 3", n)
	}
	holder.unlock()
	q.wantServed(10*time.Second, 0, 1, 2)
	f.wantNoKeys()
}

// Each side computes the expiry (the score) of a queue entry as the other expects. A Go
// entry lasts for the waiter lease, plus the time that Redisson will subtract for each
// Java waiter ahead, plus at most one waiter lease for each of those. A Java entry
// expires a fixed time after the preceding one, which may be a Go entry.
func scores(f *fixture) {
	const (
		javaWaitTimeout = 5 * time.Minute
		goWaiterLease   = 15 * time.Second
	)
	start := time.Now()
	holder := f.newHandle(f.first)
	holder.acquire(0)
	q := fairQueue{f: f}
	before, javaWaiters := 30*time.Second, 0 // the holder's lease
	for i := range 4 {
		h := f.newHandle([]client{f.second, f.first}[i%2])
		q.enqueue(h, "lock", 0)
		least := goWaiterLease + time.Duration(javaWaiters)*javaWaitTimeout
		most := least + time.Duration(javaWaiters)*goWaiterLease
		if h.side == "Java" {
			least, most = before+javaWaitTimeout, before+javaWaitTimeout
			javaWaiters++
		}
		before = f.entryTTL(f.lastQueued())
		elapsed := time.Since(start)
		if i == 0 && h.side == "Java" {
			// Redisson adds the lock's TTL in Redis to a time that it read before sending
			// the script, so the delay of that request counts twice.
			elapsed *= 2
		}
		if before > most+200*time.Millisecond || before < least-elapsed-200*time.Millisecond {
			f.Errorf("%s: TTL of its queue entry: got %v, want %v to %v", q.names[i], before, least, most)
		}
	}
	holder.unlock()
	q.wantServed(10*time.Second, 0, 1, 2, 3)
	f.wantNoKeys()
}

// lastQueued returns the owner at the tail of the queue.
func (f *fixture) lastQueued() string {
	owner, _ := f.deployment.admin.LIndex(f.Context(), prefixedName("redisson_lock_queue", f.name), -1).Result()
	return owner
}
