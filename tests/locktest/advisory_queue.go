package locktest

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// RunLockQueues runs the part of [RunShared] that is about the advisory queues of locks.
// It needs no permissions for semaphores or latches.
func RunLockQueues(t *testing.T, backend Backend) { run(t, Kind{}, backend, lockQueues) }

// lockQueues and semaphoreQueues check the advisory queue. A client falls back to
// unordered waiting if the queue fails, so no other scenario would notice that.
var lockQueues = []scenario{
	{"the waiters of a plain lock are served in order", func(f *fixture) {
		f.servesInOrder(func(c *holdfast.Client, name string) acquireFunc { return c.RLock(name).Lock })
	}},
	{"the waiters of a write lock are served in order", func(f *fixture) { f.servesInOrder(writeLock) }},
	{"waiting readers are admitted together", func(f *fixture) { f.admitsTogether(writeLock, readLock) }},
	{"the mark of a queued writer lasts until the writer dies", deadWriter},
	{"standbys for many locks take over without queues", manyStandbys},
}

var semaphoreQueues = []scenario{
	{"the waiters of a semaphore are served in order", func(f *fixture) { f.servesInOrder(permitsOf(1, 1)) }},
	{"callers that fit into a semaphore are admitted together", func(f *fixture) {
		f.admitsTogether(permitsOf(crowd, crowd), permitsOf(1, crowd))
	}},
}

type (
	acquireFunc func(context.Context, ...holdfast.AcquireOption) (holdfast.Hold, error)
	// An opener returns how a client acquires the lock or permits with the given name.
	opener func(c *holdfast.Client, name string) acquireFunc
)

func readLock(c *holdfast.Client, name string) acquireFunc {
	return c.ReadWriteLock(name).ReadLock().Lock
}

func writeLock(c *holdfast.Client, name string) acquireFunc {
	return c.ReadWriteLock(name).WriteLock().Lock
}

// permitsOf returns the opener for n permits of a semaphore that has size of them.
func permitsOf(n, size int) opener {
	return func(c *holdfast.Client, name string) acquireFunc {
		return func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return c.Semaphore(name, holdfast.WithInitialPermits(size)).Acquire(ctx, n, opts...)
		}
	}
}

// servesInOrder makes three clients wait twice: briefly, and then for so long that only
// their checks keep their entries. On a backend without the queue, they must still all be
// served.
func (f *fixture) servesInOrder(open opener) {
	c, hook := f.contest(), new(attemptHook)
	holder, waiters := open(c.client(), c.name), make([]acquireFunc, 3)
	for i := range waiters {
		waiters[i] = open(c.clientsWithHook(redistest.Around(hook.pass))[0], c.name)
	}
	var hold holdfast.Hold
	handOver := func() int {
		f.mustUnlock(hold)
		got := c.next(20 * time.Millisecond)
		hold = f.ledger.record(c.name, got.hold)
		return got.waiter
	}
	if f.backend.NoPubSub || f.backend.NoQueue {
		hold = f.ledger.record(c.name, c.acquire(holder))
		for i, waiter := range waiters {
			c.start(i, waiter)
		}
		c.awaitEntries(len(waiters))
		for range waiters {
			handOver()
		}
		f.mustUnlock(hold)
		c.awaitCleanup()
		return
	}
	for _, rests := range []bool{false, true} {
		hold = f.ledger.record(c.name, c.acquire(holder))
		for i, waiter := range waiters {
			c.queue.Add(func() { c.start(i, waiter) })
		}
		if rests {
			for i := range waiters {
				c.queue.AwaitResting(i)
			}
			c.rest(hook)
		}
		c.queue.Serve(rests, handOver)
		f.mustUnlock(hold)
	}
	c.awaitCleanup()
}

// crowd is the number of callers that admitsTogether expects to hold a lock concurrently.
const crowd = 48

// admitsTogether makes the callers of two clients wait for one holder. They must all be
// admitted in far fewer round trips than there are callers in a client.
func (f *fixture) admitsTogether(holder, waiter opener) {
	c := f.contest()
	hold := c.acquire(holder(c.client(), c.name))
	waiters := []acquireFunc{waiter(c.client(), c.name), waiter(c.client(), c.name)}
	for i := range crowd {
		c.start(i, waiters[i%len(waiters)])
	}
	c.awaitEntries(len(waiters))
	f.mustUnlock(hold)
	start, holds := time.Now(), make([]holdfast.Hold, crowd)
	for i := range holds {
		holds[i] = c.next(time.Second).hold
	}
	if got, limit := time.Since(start), 12*redistest.RoundTrip; simnet.Virtual() && got > limit {
		f.Errorf("got all holds after %v, want at most %v", got, limit)
	}
	f.concurrently(crowd, func(i int) error { return holds[i].Unlock(f.ctx()) })
	c.awaitCleanup()
}

// deadWriter makes a writer wait for a reader. The queue's script renews the writer's
// mark and removes it with the entry, and has to derive the mark's key for that.
func deadWriter(f *fixture) {
	if f.backend.NoQueue {
		f.Skip("no writer is queued")
	}
	c, hook := f.contest(), new(attemptHook)
	first, writer := c.acquire(readLock(c.client(), c.name)), c.clientsWithHook(redistest.Around(hook.pass))[0]
	c.queue.Add(func() { f.lockAsync(f.Context(), writer.ReadWriteLock(c.name).WriteLock()) })
	c.rest(hook)
	redistest.Eventually(f, advisory.RestInterval, "the writer renews its mark", func() bool {
		return c.markTTL() > advisory.MarkLease/2
	})

	hook.dead.Store(true)
	c.start(0, readLock(c.client(), c.name))
	second := c.next(time.Second).hold
	redistest.Eventually(f, 0, "the dead writer's mark is removed", func() bool { return c.markTTL() < 0 })

	// If the reader entered during a pause of the reservation, the dead entry is still there.
	_ = writer.Close() // which cannot reach Redis
	c.queue.Add(func() { c.start(0, writeLock(c.client(), c.name)) })
	f.mustUnlock(first)
	f.mustUnlock(second)
	f.mustUnlock(c.next(time.Second).hold)
	c.awaitCleanup()
}

// A contest is one lock and the calls that wait for it.
type contest struct {
	*fixture
	name   string
	rdb    redis.UniversalClient // without the backend's hook or user
	queue  *AdvisoryQueue
	grants chan grant
}

// A grant is the result of one call in a contest.
type grant struct {
	waiter int
	hold   holdfast.Hold
	err    error
}

func (f *fixture) contest() *contest {
	name := f.name()
	rdb := f.inspect(name).servers[0]
	return &contest{f, name, rdb, NewAdvisoryQueue(f, rdb, f.key(name)), make(chan grant, crowd)}
}

func (c *contest) client() *holdfast.Client { return c.clients()[0] }

// start begins a call. Its lease outlasts the scenario, so no waiter wakes up for its end.
func (c *contest) start(waiter int, acquire acquireFunc) {
	go func() {
		h, err := acquire(c.Context(), holdfast.WithLease(10*time.Minute))
		c.grants <- grant{waiter, h, err}
	}()
}

// next returns the next call that acquires.
func (c *contest) next(within time.Duration) grant {
	c.Helper()
	got := redistest.Await(c, within, "the next holder", c.grants)
	if got.err != nil {
		c.Fatalf("waiter %d: got error %v, want a hold", got.waiter, got.err)
	}
	return got
}

// acquire acquires the lock while it is free.
func (c *contest) acquire(acquire acquireFunc) holdfast.Hold {
	c.Helper()
	c.start(0, acquire)
	return c.next(time.Second).hold
}

// awaitEntries returns once the calls that were started wait, in n entries if the backend
// permits the queue.
func (c *contest) awaitEntries(n int) {
	c.Helper()
	time.Sleep(100 * time.Millisecond)
	if c.backend.NoQueue {
		n = 0
	}
	redistest.Eventually(c, 0, "the queue has "+strconv.Itoa(n)+" entries", func() bool { return len(c.queue.stored()) == n })
}

// rest lets resting waiters check their entries: once in real time, and otherwise for
// longer than an entry lasts. A waiter whose check fails would make an attempt.
func (c *contest) rest(waiters *attemptHook) {
	c.Helper()
	if !simnet.Virtual() {
		time.Sleep(advisory.RestInterval + time.Second)
		return
	}
	time.Sleep(100 * time.Millisecond) // for the attempt that follows a new subscription
	before := waiters.attempts.Load()
	time.Sleep(advisory.RestLease + time.Second)
	if got := waiters.attempts.Load() - before; got > 0 {
		c.Errorf("got %d attempts of resting waiters, want none", got)
	}
}

// markTTL returns the TTL of the waiting writers' mark, which is negative if there is none.
func (c *contest) markTTL() time.Duration {
	c.Helper()
	ms, err := c.queue.read("PTTL", c.backend.KeyPrefix+keys.WaitingWriters(c.backend.NamePrefix+c.name)).Int64()
	if err != nil {
		c.Fatal(err)
	}
	return time.Duration(ms) * time.Millisecond
}

// awaitCleanup checks that the waiters have left no key and no subscription.
func (c *contest) awaitCleanup() {
	c.Helper()
	c.queue.AwaitRemoval()
	if ttl := c.markTTL(); ttl >= 0 {
		c.Errorf("got a writer's mark with a TTL of %v at the end, want none", ttl)
	}
	if !c.backend.NoPubSub {
		redistest.Eventually(c, 5*time.Second, "no subscription is left", func() bool {
			return subscribers(c.fixture, c.rdb, "redisson*:{"+c.backend.NamePrefix+c.name+"}") == 0
		})
	}
}

// An attemptHook counts the attempts that go through the advisory queue. Once dead is
// set, it fails every command, as if the process had been killed.
type attemptHook struct {
	attempts atomic.Int64
	dead     atomic.Bool
}

var errDead = errors.New("the process is dead")

func (t *attemptHook) pass(send func() error, cmds ...redis.Cmder) error {
	if t.dead.Load() {
		for _, cmd := range cmds {
			cmd.SetErr(errDead)
		}
		return errDead
	}
	for _, cmd := range cmds {
		for _, arg := range cmd.Args() {
			if arg == "acquire" || arg == "join" { // the actions of queue.lua
				t.attempts.Add(1)
			}
		}
	}
	return send()
}
