package locktest

import (
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// An AdvisoryQueue observes the advisory queue of one lock, and checks the order in which
// its waiters are served. Each waiter must have a client of its own.
type AdvisoryQueue struct {
	t       testing.TB
	rdb     redis.UniversalClient
	key     string   // of the lock
	entries []string // of the waiters, in order of arrival
}

// NewAdvisoryQueue returns an observer for the lock that Redis stores under key.
func NewAdvisoryQueue(t testing.TB, rdb redis.UniversalClient, key string) *AdvisoryQueue {
	return &AdvisoryQueue{t: t, rdb: rdb, key: key}
}

// Add calls start, which must make a waiter join the queue. It returns once the waiter has
// its entry.
func (q *AdvisoryQueue) Add(start func()) {
	q.t.Helper()
	if len(q.entries) > 0 {
		// The place of an entry that expired and rejoined is off by the latency of a request.
		time.Sleep(250 * time.Millisecond)
	}
	start()
	redistest.Eventually(q.t, 100*time.Millisecond, "the waiter is queued", func() bool {
		for _, entry := range q.stored() {
			if !slices.Contains(q.entries, entry) {
				q.entries = append(q.entries, entry)
				return true
			}
		}
		return false
	})
}

// AwaitResting returns once the waiter with the given number, counted from 0, rests.
func (q *AdvisoryQueue) AwaitResting(waiter int) {
	q.t.Helper()
	redistest.Eventually(q.t, 3*advisory.CheckInterval, "the waiter rests", func() bool {
		return time.Until(q.expiry(q.entries[waiter])) > advisory.RestLease/2
	})
}

// shortestOffer is the least time that the queue gives a waiter to use its turn.
const shortestOffer = 100 * time.Millisecond

// Serve checks that the waiters acquire the lock in order of arrival. handOver must release
// the lock, wait for its next holder and return that waiter's number. If slow is true, each
// hold lasts until the next head listens on the shared channel.
//
// In real time, a waiter can be too slow for its turn, and is then overtaken by design.
// Serve therefore accepts another order if the handover lasted until the waiter's entry may
// have expired.
func (q *AdvisoryQueue) Serve(slow bool, handOver func() (waiter int)) {
	q.t.Helper()
	for left := slices.Clone(q.entries); len(left) > 0; {
		if slow {
			time.Sleep(3 * advisory.HeadDelay)
		}
		redistest.Eventually(q.t, 10*time.Millisecond, "the queue has the waiters in order of arrival", func() bool {
			return slices.Equal(q.stored(), left)
		})
		start, want := time.Now(), slices.Index(q.entries, left[0])
		expiry, got := q.expiry(left[0]), handOver()
		switch took := time.Since(start); {
		case got == want:
		// Redis rounds down.
		case simnet.Virtual(), took < min(shortestOffer, expiry.Sub(start))-time.Millisecond:
			q.t.Fatalf("got waiter %d after %v, want waiter %d", got, took, want)
		default:
			q.t.Logf("waiter %d missed its turn, and waiter %d was served after %v", want, got, took)
		}
		left = slices.DeleteFunc(left, func(entry string) bool { return entry == q.entries[got] })
	}
	q.entries = nil
}

// AwaitRemoval returns once both keys of the queue are gone. It does not wait for as long
// as their TTL.
func (q *AdvisoryQueue) AwaitRemoval() {
	q.t.Helper()
	redistest.Eventually(q.t, time.Second, "the queue's keys are removed", func() bool {
		n, err := q.rdb.Exists(q.t.Context(), keys.AdvisoryQueue(q.key), keys.AdvisoryTimeouts(q.key)).Result()
		return n == 0 && err == nil
	})
}

// read runs a command in a script, which every proxy routes by its key.
func (q *AdvisoryQueue) read(command, key string, args ...any) *redis.Cmd {
	return q.rdb.Eval(q.t.Context(), "return redis.call('"+command+"', KEYS[1], unpack(ARGV))", []string{key}, args...)
}

func (q *AdvisoryQueue) stored() []string {
	q.t.Helper()
	entries, err := q.read("ZRANGE", keys.AdvisoryQueue(q.key), 0, -1).StringSlice()
	if err != nil {
		q.t.Fatal(err)
	}
	return entries
}

// expiry returns when an entry expires, which is long ago if it does not exist.
func (q *AdvisoryQueue) expiry(entry string) time.Time {
	q.t.Helper()
	at, err := q.read("ZSCORE", keys.AdvisoryTimeouts(q.key), entry).Float64()
	if err != nil && err != redis.Nil {
		q.t.Fatal(err)
	}
	return time.UnixMilli(int64(at))
}
