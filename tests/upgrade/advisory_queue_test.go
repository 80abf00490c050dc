package upgrade

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// format3 covers the advisory queue. The waiters of that version poll every 600 ms unless
// they are the head, and those of the current one rest.
var format3 = []scenario{
	{"queued for a plain lock", func(f *fixture) { sharedQueue(f, "plain", "plain", "plain") }},
	{"queued for a semaphore", func(f *fixture) { sharedQueue(f, "semaphore", "semaphore", "semaphore") }},
	{"queued behind a writer", func(f *fixture) { sharedQueue(f, "write", "write", "read") }},
	{"queued behind a reader", func(f *fixture) { sharedQueue(f, "read", "write", "write") }},
	{"a killed waiter", func(f *fixture) { killedWaiter(f, "plain", "plain", "plain") }},
	{"a killed waiter for a permit", func(f *fixture) { killedWaiter(f, "semaphore", "semaphore", "semaphore") }},
	{"a killed writer", func(f *fixture) { killedWaiter(f, "read", "write", "read") }},
}

// renewedQueues replaces format3 for the versions after that format.
var renewedQueues = []scenario{
	{"queued for a plain lock", func(f *fixture) { queueWithRenewal(f, "plain", "plain") }},
	{"queued for a semaphore", func(f *fixture) { queueWithRenewal(f, "semaphore", "semaphore") }},
	{"queued behind a writer", func(f *fixture) { queueWithRenewal(f, "write", "write") }},
	{"queued behind a reader", func(f *fixture) { queueWithRenewal(f, "read", "write") }},
	{"a killed waiter for a permit", func(f *fixture) { killedWaiter(f, "semaphore", "semaphore", "semaphore") }},
	{"a killed waiter", func(f *fixture) { killedWaiter(f, "plain", "plain", "plain") }},
	{"a killed writer", func(f *fixture) { killedWaiter(f, "read", "write", "read") }},
}

// queueWithRenewal makes four waiters of alternating versions wait with renewed leases, so
// that the old ones request a grant if the lock type has them. They must be served in
// order. The arguments are what a and the waiters acquire.
func queueWithRenewal(f *fixture, held, wanted string) {
	queue := f.openQueue(held)
	waiters := []*worker{f.b, f.startLike(f.a), f.startLike(f.b), f.startLike(f.a)}
	f.a.do("1 lease "+held+" "+f.name, "held")
	for _, w := range waiters {
		queue.Add(func() { w.send("1 lock " + wanted + " " + f.name) })
	}
	f.serveInOrder(queue, "1", waiters, false)
	queue.AwaitRemoval()
}

// openQueue returns an observer of the fixture's advisory queue. Of a semaphore's two
// permits, it leaves only one to contend for.
func (f *fixture) openQueue(kind string) *locktest.AdvisoryQueue {
	if kind == "semaphore" {
		f.a.do("spare lease semaphore "+f.name, "held")
	}
	return locktest.NewAdvisoryQueue(f.T, f.server.Client(f.T), f.name)
}

// sharedQueue makes four waiters of alternating versions wait for a, first briefly and
// then until the old ones have polled many times. They must be served in order of
// arrival. The arguments are what a, the first three waiters and the last one acquire.
func sharedQueue(f *fixture, held, wanted, lastWanted string) {
	queue := f.openQueue(held)
	waiters := []*worker{f.b, f.startLike(f.a), f.startLike(f.b), f.startLike(f.a)}
	kinds := []string{wanted, wanted, wanted, lastWanted}
	for _, id := range []string{"short", "long"} {
		f.a.do(fmt.Sprintf("%s lease %s %s", id, held, f.name), "held")
		for i, w := range waiters {
			queue.Add(func() { w.send(fmt.Sprintf("%s lease %s %s", id, kinds[i], f.name)) })
		}
		if id == "long" {
			f.waitLong(queue, waiters, held == "read")
		}
		f.serveInOrder(queue, id, waiters, id == "long")
	}
	queue.AwaitRemoval()
}

// serveInOrder unlocks the hold id of a, and then that of each waiter as it acquires. The
// queue checks their order.
func (f *fixture) serveInOrder(queue *locktest.AdvisoryQueue, id string, waiters []*worker, rested bool) {
	holder, waiting := f.a, slices.Clone(waiters)
	queue.Serve(rested, func() int {
		holder.send(id + " unlock")
		var next int
		redistest.Eventually(f.T, redistest.HangTimeout, "a waiter acquires", func() bool {
			next = slices.IndexFunc(waiting, func(w *worker) bool { return w != nil && w.hasReplied(id, "held") })
			return next >= 0
		})
		holder, waiting[next] = waiting[next], nil
		return next
	})
	holder.do(id+" unlock", "unlocked")
}

// waitLong returns once an old waiter has polled for longer than that version's keys and
// entries last. It checks that the current version's waiters have rested meanwhile.
//
// While the lock has room for anyone, the old script wakes every resting waiter. Each poll
// may then cost a resting waiter a few requests, but they must not wake each other.
func (f *fixture) waitLong(queue *locktest.AdvisoryQueue, waiters []*worker, hasRoom bool) {
	const polls = 12
	var current []*worker
	var poller *worker // the last old waiter, which is not the head
	for i, w := range waiters {
		if w.process.Path != f.current {
			poller = w
			continue
		}
		current = append(current, w)
		if !hasRoom {
			queue.AwaitResting(i)
		}
	}
	start, before := time.Now(), map[*worker]int{}
	for _, w := range waiters {
		before[w] = w.requests()
	}
	redistest.Eventually(f.T, redistest.HangTimeout, "an old waiter has polled many times", func() bool {
		time.Sleep(advisory.CheckInterval / 2)
		return poller.requests()-before[poller] >= polls
	})
	for _, w := range current {
		got := w.requests() - before[w]
		// An attempt follows each new subscription, and the first check may come early.
		limit := 3 + int(time.Since(start)/advisory.RestInterval)
		if hasRoom {
			const pollers, perPoll = 2, 3
			limit += pollers * perPoll * int(1+time.Since(start)/advisory.CheckInterval)
		}
		if got > limit {
			f.Errorf("got %d requests of a resting waiter, want at most %d", got, limit)
		}
	}
}

// killedWaiter kills b while it waits for a. A waiter of a's version behind it must
// acquire. The arguments are what the three acquire.
func killedWaiter(f *fixture, held, dead, wanted string) {
	queue, next := f.openQueue(held), f.startLike(f.a)
	f.a.do("1 lease "+held+" "+f.name, "held")
	queue.Add(func() { f.b.send("1 lock " + dead + " " + f.name) })
	queue.Add(func() { next.send("1 lease " + wanted + " " + f.name) })
	if err := f.b.process.Process.Kill(); err != nil {
		f.Fatal(err)
	}
	if held != "read" { // a reader must get in while a still reads
		f.a.do("1 unlock", "unlocked")
	}
	next.await("1", "held")
}

// requests returns how many operations on advisory queues the worker has sent.
func (w *worker) requests() (n int) {
	w.t.Helper()
	w.mu.Lock()
	id := fmt.Sprint("count", len(w.lines)) // unique, because each reply adds a line
	w.mu.Unlock()
	w.do(id+" requests", "requests")
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, line := range w.lines {
		if _, err := fmt.Sscanf(line, id+" requests %d", &n); err == nil {
			break
		}
	}
	return n
}
