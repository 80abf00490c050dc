package interop

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// A Java client whose clock is an hour fast considers every queue entry expired, and
// removes it. Go and Java waiters must both recover without a message, within the
// holder's lease.
func TestFairWaitersRecoverFromAJavaClientsFastClock(t *testing.T) {
	skipInCore(t)
	fast, err := startAgent(redissonVersion, "-Dholdfast.skewMillis=3600000", "--add-opens", "java.base/java.lang=ALL-UNNAMED")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(fast.close)
	runCases(t, []testCase{
		{"queue: emptied by a fast clock", "fair", func(f *fixture) { fastClockEmptiesTheQueue(f, fast) }},
		{"queue: a fast clock at the head", "fair", func(f *fixture) { fastClockAtTheHead(f, fast) }},
	})
}

var clockSettings = settings{watchdog: 4 * time.Second}

// clockLimit is the holder's lease plus a margin.
const clockLimit = 5500 * time.Millisecond

// openSkewedClient opens a client in the agent whose clock is fast.
func (f *fixture) openSkewedClient(fast *agent) client {
	f.Helper()
	p, err := openRemote(fast, "Java", f.deployment, clockSettings)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(p.close)
	return p
}

// One attempt by the client with the fast clock empties the queue. The waiter that was
// removed still acquires the lock.
func fastClockEmptiesTheQueue(f *fixture, fast *agent) {
	holder := f.newHandle(f.withSettings(f.second, clockSettings))
	holder.acquire(0)
	q := fairQueue{f: f}
	q.enqueue(f.newHandle(f.first), "lock", 0)
	// The waiter may rejoin at any moment. Redisson removes entries from the front, so an
	// entry behind it, which nobody renews, shows whether it was removed.
	const last = "last:1"
	admin, expiry := f.deployment.admin, float64(time.Now().Add(10*time.Minute).UnixMilli())
	if err := errors.Join(
		admin.ZAdd(f.Context(), prefixedName("redisson_lock_timeout", f.name), redis.Z{Member: last, Score: expiry}).Err(),
		admin.RPush(f.Context(), prefixedName("redisson_lock_queue", f.name), last).Err(),
	); err != nil {
		f.Fatal(err)
	}
	f.newHandle(f.openSkewedClient(fast)).wantTry(false)
	if ttl := f.entryTTL(last); ttl != 0 {
		f.Errorf("after the attempt with a fast clock: got an entry with a TTL of %v, want none", ttl)
	}
	freed := holder.unlock()
	got := f.await(q.pending[0], 2*clockLimit)
	if after := time.Duration(got.end - freed.start); got.err != nil || after > clockLimit {
		f.Errorf("time from the release to the acquisition: got %v, %v, want at most %v", after, got.err, clockLimit)
	}
	q.handles[0].unlock()
	f.wantNoKeys()
}

// The client with the fast clock waits at the head of the queue. The waiter behind it is
// served next.
func fastClockAtTheHead(f *fixture, fast *agent) {
	holder := f.newHandle(f.withSettings(f.second, clockSettings))
	holder.acquire(0)
	q := fairQueue{f: f}
	q.enqueue(f.newHandle(f.openSkewedClient(fast)), "lock", 0)
	q.enqueue(f.newHandle(f.first), "lock", 0)
	holder.unlock()
	if intervals := q.wantServed(2*clockLimit, 0, 1); intervals[0] > clockLimit {
		f.Errorf("wait of the second waiter: got %v, want at most %v", intervals[0], clockLimit)
	}
	f.wantNoKeys()
}
