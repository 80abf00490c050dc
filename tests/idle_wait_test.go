package tests

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// withoutClientInfo keeps a client from writing its client key, which costs the same for
// any number of locks.
var withoutClientInfo = holdfast.WithClientInfo("")

// start calls acquire on its own goroutine. The call ends with the test at the latest.
func (z *hazard) start(acquire acquireFunc, opts ...holdfast.AcquireOption) *waiter {
	w := &waiter{done: make(chan struct{})}
	go func() {
		defer close(w.done)
		w.hold, w.err = acquire(z.Context(), opts...)
		w.at = time.Now()
	}()
	return w
}

// requestsDuring sleeps for d, and returns how many requests z.client has sent meanwhile,
// apart from the PINGs of its subscription.
func (z *hazard) requestsDuring(d time.Duration) int64 {
	var n atomic.Int64
	z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name != "PING" {
			n.Add(1)
		}
		return faultproxy.Pass
	})
	defer z.proxy.Decide(nil)
	time.Sleep(d)
	return n.Load()
}

// wantIdle checks that z.client sends one request in 5 s, once the hold has lasted 10 s.
func (z *hazard) wantIdle() {
	z.Helper()
	time.Sleep(10 * time.Second)
	if got := z.requestsDuring(35 * time.Second); got < 6 || got > 7 {
		z.Errorf("got %d requests in 35 s, want one every 5 s", got)
	}
}

func TestALongWaitCostsOneRequestInFiveSeconds(t *testing.T) {
	t.Parallel()
	for _, kind := range contendedKinds {
		for ahead := range 2 {
			redistest.RunVirtual(t, fmt.Sprint(kind.name, " behind ", ahead), func(t *testing.T) {
				z := newHazard(t, withoutClientInfo)
				z.mustAcquire(kind.open(z.direct(), 0))
				for range ahead {
					z.enqueue(z.Context(), kind.open(z.direct(), 0))
				}
				for i := range 50 { // both sides of a read/write lock, and all sizes of a request
					z.start(kind.open(z.client, i))
				}
				z.wantIdle()
			})
		}
	}
}

// The lock is only partly held, so the first waiter has a reservation.
func TestALongWaitBehindAPartialHoldCostsOneRequestInFiveSeconds(t *testing.T) {
	t.Parallel()
	for _, kind := range contendedKinds[3:] {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) {
			z := newHazard(t, withoutClientInfo)
			h := z.mustAcquire(kind.open(z.direct(), 2))
			large := z.enqueue(z.Context(), kind.open(z.client, 0))
			z.enqueue(z.Context(), kind.open(z.direct(), 0))
			z.wantIdle()

			_, err := kind.open(z.direct(), 2)(z.ctx(), holdfast.WithWait(time.Second))
			z.want("a small request during the reservation", err, holdfast.ErrNotAcquired)
			start := time.Now()
			z.mustUnlock(h)
			z.acquiresWithin(10*time.Millisecond, start, large)
		})
	}
}

func TestIdleExpiryAddsNoRequestToALongWait(t *testing.T) {
	onEachSemaphore(t, 2, func(z *sem) {
		z.take(z.other, 2)
		s := z.make(z.client, expiring, twoPermits)
		for range 1000 {
			z.start(permitsOf(s.Acquire, 1))
		}
		z.wantIdle()
	}, withoutClientInfo)
}

// Each caller that gives up is replaced by the next, as with requests that time out.
func TestCallersThatGiveUpBehindALongHoldCostNoRequests(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		z.client = z.newClient(z.rdb, withoutClientInfo)
		z.mustAcquire(kind.open(z.direct(), 0))
		ctx, stop := context.WithCancel(z.Context())
		var callers sync.WaitGroup
		defer callers.Wait()
		defer stop()
		for range 3 {
			callers.Go(func() {
				for ctx.Err() == nil {
					if _, err := kind.open(z.client, 0)(ctx, holdfast.WithWait(time.Second)); ctx.Err() == nil {
						z.want("acquire", err, holdfast.ErrNotAcquired)
					}
				}
			})
			time.Sleep(300 * time.Millisecond)
		}
		z.wantIdle()
	})
}

// The second caller of a client inherits the entry of the first, but not its place.
func TestAnInheritedEntryMovesToItsCallersPlace(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		h := z.mustAcquire(kind.open(z.direct(), 0))
		z.enqueue(z.ctx(), kind.open(z.client, 0), holdfast.WithWait(time.Second))
		earlier := z.enqueue(z.ctx(), kind.open(z.direct(), 0))
		later := z.start(kind.open(z.client, 0))
		time.Sleep(2 * time.Second)
		start := time.Now()
		z.mustUnlock(h)
		z.acquiresWithin(10*time.Millisecond, start, earlier)
		z.acquiresWithin(10*time.Millisecond, start, later)
	})
}

func TestRestingWaitersAcquireInOrder(t *testing.T) {
	forContendedKinds(t, func(z *hazard, kind contendedKind) {
		h := z.mustAcquire(kind.open(z.direct(), 0))
		var waiters []*waiter
		for range 4 {
			waiters = append(waiters, z.enqueue(z.Context(), kind.open(z.direct(), 0)))
		}
		for _, w := range waiters {
			time.Sleep(25 * time.Second) // longer than an entry's lease
			start := time.Now()
			z.mustUnlock(h)
			z.waitFor(10*time.Millisecond, "the next waiter acquires", w.done)
			if h = w.hold; w.err != nil || w.at.Sub(start) > 10*time.Millisecond {
				z.Fatalf("got %v after %v, want the lock within 10 ms", w.err, w.at.Sub(start))
			}
		}
		z.mustUnlock(h)
		z.wantNoKeys("*holdfast_queue*")
	})
}

// Waiters that have followed a moving queue rest again when the next hold is long.
func TestWaitersRestAgainAfterTheLockHasChangedHands(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, withoutClientInfo)
		h := z.mustLock(z.other)
		for range 9 { // a queue so long that its waiters unsubscribe from the shared channel
			z.enqueue(z.Context(), z.direct(withoutClientInfo).RLock("orders").Lock)
		}
		z.enqueue(z.Context(), z.lock.Lock)
		z.mustUnlock(h)
		z.wantIdle()
	})
}

// A resting waiter behind the head does not depend on the head to notice anything.
func TestARestingWaiterNoticesWhatAFrozenHeadMisses(t *testing.T) {
	t.Parallel()
	for _, kind := range contendedKinds {
		redistest.RunVirtual(t, kind.name+": the lease ends", func(t *testing.T) {
			const lease = 12 * time.Second
			z := newHazard(t)
			end := time.Now().Add(lease)
			z.mustAcquire(kind.open(z.direct(), 0), holdfast.WithLease(lease))
			frozen, freeze := z.freezable()
			z.enqueue(z.Context(), kind.open(frozen, 0))
			live := z.enqueue(z.Context(), kind.open(z.direct(), 0))
			freeze(true)
			z.acquiresWithin(time.Second, end, live)
		})
	}
	redistest.RunVirtual(t, "the key is deleted", func(t *testing.T) {
		z := newHazard(t)
		z.mustLock(z.other, holdfast.WithLease(time.Hour))
		frozen, freeze := z.freezable()
		z.enqueue(z.Context(), frozen.RLock("orders").Lock)
		live := z.enqueue(z.Context(), z.lock.Lock)
		time.Sleep(12 * time.Second)
		freeze(true)
		start := time.Now()
		z.redis("DEL", "orders")
		z.acquiresWithin(6*time.Second, start, live)
	})
}

func TestARestingWaiterRestoresItsLostEntry(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		h := z.mustLock(z.other)
		first, second := z.enqueue(z.Context(), z.lock.Lock), z.enqueue(z.Context(), z.direct().RLock("orders").Lock)
		z.redis("DEL", keys.AdvisoryQueue("orders"), keys.AdvisoryTimeouts("orders"))
		time.Sleep(5100 * time.Millisecond)
		if got := z.queueLength(); got != 2 {
			t.Errorf("got %d entries, want 2", got)
		}
		z.mustUnlock(h)
		z.gets(0, first)
		z.gets(0, second)
	})
}

func TestARestingWaiterCreatesADeletedSemaphore(t *testing.T) {
	onEachSemaphore(t, 1, func(z *sem) {
		z.take(z.other, 1, holdfast.WithLease(time.Hour))
		w := z.enqueue(z.Context(), permitsOf(z.mine.Acquire, 1))
		time.Sleep(12 * time.Second)
		start := time.Now()
		z.redis("FLUSHALL")
		z.acquiresWithin(5100*time.Millisecond, start, w)
	})
}

// A reader that does not use the queue sees only the mark. Its TTL is shared with a writer
// that polls, and therefore renews it more often.
func TestARestingWriterKeepsItsMark(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newRW(t)
		z.mustLock(z.otherRead)
		z.enqueue(z.Context(), z.write.Lock)
		z.start(z.direct().ReadWriteLock("orders", pollsRarely).WriteLock().Lock, holdfast.WithWait(100*time.Millisecond))
		for range 30 {
			if time.Sleep(time.Second); !z.exists(keys.WaitingWriters("orders")) {
				t.Fatal("got no mark, want one for as long as the writer waits")
			}
		}
	})
}

var changeCount = regexp.MustCompile(`rdb_changes_since_last_save:(\d+)`)

// writeCount returns how many changes Redis has made, each of which it would append to
// its append-only file and send to its replicas.
func (z *hazard) writeCount() int {
	z.Helper()
	match := changeCount.FindStringSubmatch(z.server.Do(z.ctx(), "INFO", "persistence").String())
	if match == nil {
		z.Fatal("got no count of changes from INFO")
	}
	n, _ := strconv.Atoi(match[1])
	return n
}

func TestIdleStandbysShareRequestsAndRarelyWrite(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const names = 200
		z := newHazard(t, withoutClientInfo)
		z.waitForJobs(z.client, names)
		time.Sleep(10 * time.Second)
		before := z.writeCount()
		if got := z.requestsDuring(30 * time.Second); got > 6*names/50 {
			t.Errorf("got %d requests for 6 checks of %d names, want at least 50 checks in each", got, names)
		}
		// Two renewals of each entry, with the TTLs of its two keys.
		if got, want := z.writeCount()-before, 2*3*names; got > want {
			t.Errorf("got %d writes in 30 s, want at most %d", got, want)
		}
	})
}

// Redis takes 6 s for the checks that are due every 5 s. The two batches that may be in
// flight take 1.6 s, well below the 3 s after which a client replaces its connections.
func TestIdleWaitersSendASlowServerNoMoreThanAFastOne(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const names = 750
		s := newSlowServer(t, withoutClientInfo)
		s.waitForJobs(s.client, names)
		time.Sleep(10 * time.Second)
		s.setOpTime(8 * time.Millisecond)
		time.Sleep(30 * time.Second)
		if got, want := s.received().ops, 6*names; got > want {
			t.Errorf("got %d operations in 30 s, want at most %d", got, want)
		}
	})
}

// waitForJobs makes c wait for n locks that another process holds for an hour.
func (z *hazard) waitForJobs(c *holdfast.Client, n int) {
	for i := range n {
		z.redis("HSET", job(i), "java:1", 1)
		z.redis("PEXPIRE", job(i), time.Hour.Milliseconds())
	}
	for i := range n {
		z.start(c.RLock(job(i)).Lock)
	}
}

// An attempt costs more than a check, and goes before other upkeep.
func TestACheckThatTimesOutCausesNoAttempt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, withoutClientInfo)
		z.waitForJobs(z.client, 1)
		time.Sleep(time.Second)
		var checks, attempts atomic.Int64
		z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			switch {
			case c.Runs("rlock.acquire"):
				attempts.Add(1)
			case c.Runs("advisory.queue") && checks.Add(1) <= 3:
				return faultproxy.DropRequest
			}
			return faultproxy.Pass
		})
		time.Sleep(10 * time.Second)
		if checks.Load() < 4 || attempts.Load() > 0 {
			t.Errorf("got %d checks and %d attempts, want at least 4 checks and no attempt", checks.Load(), attempts.Load())
		}
	})
}

// The client's idle checks take longer than the entry of a following waiter lasts.
func TestIdleChecksDoNotDelayThoseOfAMovingQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const names = 900
		z := newHazard(t)
		firstChecks := time.Now().Add(2 * advisory.RestInterval)
		far := z.far(300 * time.Millisecond)
		z.waitForJobs(far, names)
		h := z.mustLock(z.other)
		var ahead []*waiter
		for range 6 {
			ahead = append(ahead, z.enqueue(z.Context(), z.direct().RLock("orders").Lock))
		}
		last := z.enqueue(z.Context(), far.RLock("orders").Lock)
		time.Sleep(time.Until(firstChecks.Add(-800 * time.Millisecond)))
		z.mustUnlock(h)
		for _, w := range ahead {
			time.Sleep(400 * time.Millisecond)
			z.gets(0, w)
		}
		z.acquiresWithin(310*time.Millisecond, time.Now(), last)
	})
}
