package waiting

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
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// requestsDuring sleeps for d, and returns how many requests z.Client has sent meanwhile,
// apart from the PINGs of its subscription.
func requestsDuring(z *fixture.Env, d time.Duration) int64 {
	var n atomic.Int64
	z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		if c.Name != "PING" {
			n.Add(1)
		}
		return faultproxy.Pass
	})
	defer z.Proxy.Decide(nil)
	time.Sleep(d)
	return n.Load()
}

// wantIdle waits 10 s for the waiters to rest, and then checks that z.Client sends one
// request every 5 s.
func wantIdle(z *fixture.Env) {
	z.Helper()
	time.Sleep(10 * time.Second)
	if got := requestsDuring(z, 35*time.Second); got < 6 || got > 7 {
		z.Errorf("got %d requests in 35 s, want one every 5 s", got)
	}
}

// Fifty callers of one client wait behind a long hold. Together they cost one request
// every 5 s, whether or not another client is ahead of them.
func TestALongWaitCostsOneRequestInFiveSeconds(t *testing.T) {
	redistest.QuickRows(t, "plain.*")
	t.Parallel()
	for _, kind := range contendedKinds {
		for ahead := range 2 {
			redistest.RunVirtual(t, fmt.Sprint(kind.name, " behind ", ahead), func(t *testing.T) {
				z := fixture.New(t, fixture.WithoutClientInfo)
				z.MustAcquire(kind.open(z.DirectClient(), 0))
				for range ahead {
					z.Enqueue(z.Context(), kind.open(z.DirectClient(), 0))
				}
				for i := range 50 { // both sides of a read/write lock, and all sizes of a request
					z.StartAcquire(kind.open(z.Client, i))
				}
				wantIdle(z)
			})
		}
	}
}

// The lock is only partly held, so the first waiter reserves the remainder. That waiter
// still sends only one request every 5 s, its reservation keeps a small request out, and
// it acquires within 10 ms of the release.
func TestALongWaitBehindAPartialHoldCostsOneRequestInFiveSeconds(t *testing.T) {
	t.Parallel()
	for _, kind := range sharedKinds {
		redistest.RunVirtual(t, kind.name, func(t *testing.T) {
			z := fixture.New(t, fixture.WithoutClientInfo)
			h := z.MustAcquire(kind.open(z.DirectClient(), 2))
			large := z.Enqueue(z.Context(), kind.open(z.Client, 0))
			z.Enqueue(z.Context(), kind.open(z.DirectClient(), 0))
			wantIdle(z)

			_, err := kind.open(z.DirectClient(), 2)(z.Ctx(), holdfast.WithWait(time.Second))
			z.WantError("a small request during the reservation", err, holdfast.ErrNotAcquired)
			start := time.Now()
			z.MustUnlock(h)
			z.AcquiresWithin(10*time.Millisecond, start, large)
		})
	}
}

// Waiters keep a semaphore with idle expiry alive within their periodic check.
func TestIdleExpiryAddsNoRequestToALongWait(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		z.MustAcquireN(z.Other, 2)
		s := z.Make(z.Client, fixture.WithIdleExpiry, fixture.TwoPermits)
		for range 1000 {
			z.StartAcquire(fixture.AcquirePermits(s.Acquire, 1))
		}
		wantIdle(z.Env)
	}, fixture.WithoutClientInfo)
}

// Each caller that gives up is replaced by a new one, as with requests that time out. The
// next caller inherits the queue entry, so the client sends only its periodic check.
func TestCallersThatGiveUpBehindALongHoldCostNoRequests(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		z.Client = z.NewClient(z.RDB, fixture.WithoutClientInfo)
		z.MustAcquire(kind.open(z.DirectClient(), 0))
		ctx, stop := context.WithCancel(z.Context())
		var callers sync.WaitGroup
		defer callers.Wait()
		defer stop()
		for range 3 {
			callers.Go(func() {
				for ctx.Err() == nil {
					if _, err := kind.open(z.Client, 0)(ctx, holdfast.WithWait(time.Second)); ctx.Err() == nil {
						z.WantError("acquire", err, holdfast.ErrNotAcquired)
					}
				}
			})
			time.Sleep(300 * time.Millisecond)
		}
		wantIdle(z)
	})
}

// The second caller of a client has time to spare, so it does not keep the place of the
// first, which gives up. Another client's waiter that arrived between the two acquires first.
func TestAnInheritedEntryMovesToItsCallersPlace(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		h := z.MustAcquire(kind.open(z.DirectClient(), 0))
		z.Enqueue(z.Ctx(), kind.open(z.Client, 0), holdfast.WithWait(time.Second))
		earlier := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0))
		later := z.StartAcquire(kind.open(z.Client, 0))
		time.Sleep(2 * time.Second)
		start := time.Now()
		z.MustUnlock(h)
		z.AcquiresWithin(10*time.Millisecond, start, earlier)
		z.AcquiresWithin(10*time.Millisecond, start, later)
	})
}

// A waiter rests during a long hold: it checks the lock only every 5 s. Four clients wait
// through holds of 25 s. Each acquires in order within 10 ms of the release, and no key
// of the queue is left.
func TestRestingWaitersAcquireInOrder(t *testing.T) {
	redistest.QuickRows(t, "plain")
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		h := z.MustAcquire(kind.open(z.DirectClient(), 0))
		var waiters []*fixture.Waiter
		for range 4 {
			waiters = append(waiters, z.Enqueue(z.Context(), kind.open(z.DirectClient(), 0)))
		}
		for _, w := range waiters {
			time.Sleep(25 * time.Second) // longer than an entry's lease
			start := time.Now()
			z.MustUnlock(h)
			z.Await(10*time.Millisecond, "the next waiter acquires", w.Done)
			if h = w.Hold; w.Err != nil || w.At.Sub(start) > 10*time.Millisecond {
				z.Fatalf("got %v after %v, want the lock within 10 ms", w.Err, w.At.Sub(start))
			}
		}
		z.MustUnlock(h)
		z.WantNoKeys("*holdfast_queue*")
	})
}

// Waiters check their entries more often while the queue moves. When the next hold is
// long, the last of ten waiters returns to one request every 5 s.
func TestWaitersRestAgainAfterTheLockHasChangedHands(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, fixture.WithoutClientInfo)
		h := z.MustLock(z.Other)
		for range 9 { // a queue so long that its waiters unsubscribe from the shared channel
			z.Enqueue(z.Context(), z.DirectClient(fixture.WithoutClientInfo).RLock("orders").Lock)
		}
		z.Enqueue(z.Context(), z.Lock.Lock)
		z.MustUnlock(h)
		wantIdle(z)
	})
}

// The lock is freed without a message while the head is frozen. The resting waiter behind
// it knows the lease and checks by itself, so it still acquires.
func TestARestingWaiterNoticesWhatAFrozenHeadMisses(t *testing.T) {
	redistest.QuickRows(t, "plain.*")
	t.Parallel()
	for _, kind := range contendedKinds {
		redistest.RunVirtual(t, kind.name+": the lease ends", func(t *testing.T) {
			const lease = 12 * time.Second
			z := fixture.New(t)
			end := time.Now().Add(lease)
			z.MustAcquire(kind.open(z.DirectClient(), 0), holdfast.WithLease(lease))
			head, freeze := freezableClient(z)
			z.Enqueue(z.Context(), kind.open(head, 0))
			live := z.Enqueue(z.Context(), kind.open(z.DirectClient(), 0))
			freeze(true)
			z.AcquiresWithin(time.Second, end, live)
		})
	}
	redistest.RunVirtual(t, "the key is deleted", func(t *testing.T) {
		z := fixture.New(t)
		z.MustLock(z.Other, holdfast.WithLease(time.Hour))
		head, freeze := freezableClient(z)
		z.Enqueue(z.Context(), head.RLock("orders").Lock)
		live := z.Enqueue(z.Context(), z.Lock.Lock)
		time.Sleep(12 * time.Second)
		freeze(true)
		start := time.Now()
		z.Exec("DEL", "orders")
		z.AcquiresWithin(6*time.Second, start, live)
	})
}

// The advisory queue is deleted while two clients wait. Each restores its entry at its
// next check, within 5 s, and they acquire in their original order.
func TestARestingWaiterRestoresItsLostEntry(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		first, second := z.Enqueue(z.Context(), z.Lock.Lock), z.Enqueue(z.Context(), z.DirectClient().RLock("orders").Lock)
		z.Exec("DEL", keys.AdvisoryQueue("orders"), keys.AdvisoryTimeouts("orders"))
		time.Sleep(5100 * time.Millisecond)
		if got := z.QueueLength(); got != 2 {
			t.Errorf("got %d entries, want 2", got)
		}
		z.MustUnlock(h)
		z.AwaitAndUnlock(0, first)
		z.AwaitAndUnlock(0, second)
	})
}

// The server is flushed during a long wait. At its next check, within 5 s, the waiter
// recreates the semaphore from its initial permits and acquires.
func TestARestingWaiterRecreatesADeletedSemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 1, func(z *fixture.Semaphores) {
		z.MustAcquireN(z.Other, 1, holdfast.WithLease(time.Hour))
		w := z.Enqueue(z.Context(), fixture.AcquirePermits(z.Mine.Acquire, 1))
		time.Sleep(12 * time.Second)
		start := time.Now()
		z.Exec("FLUSHALL")
		z.AcquiresWithin(5100*time.Millisecond, start, w)
	}, fixture.WithoutGrace)
}

// Readers that bypass the queue see only the waiting writer's mark. A polling writer
// shares the mark's TTL and sets a shorter one, which must not make it expire early.
func TestARestingWriterKeepsItsMark(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		z.MustLock(z.OtherRead)
		z.Enqueue(z.Context(), z.Write.Lock)
		z.StartAcquire(z.DirectClient().ReadWriteLock("orders", fixture.PollsRarely).WriteLock().Lock, holdfast.WithWait(100*time.Millisecond))
		for range 30 {
			if time.Sleep(time.Second); !z.Exists(keys.WaitingWriters("orders")) {
				t.Fatal("got no mark, want one for as long as the writer waits")
			}
		}
	})
}

var changeCount = regexp.MustCompile(`rdb_changes_since_last_save:(\d+)`)

// writeCount returns how many changes Redis has made, each of which it would append to
// its append-only file and send to its replicas.
func writeCount(z *fixture.Env) int {
	z.Helper()
	match := changeCount.FindStringSubmatch(z.Server.Do(z.Ctx(), "INFO", "persistence").String())
	if match == nil {
		z.Fatal("got no count of changes from INFO")
	}
	n, _ := strconv.Atoi(match[1])
	return n
}

// A client waits for 200 locks with long holds, and checks each every 5 s. It batches at
// least 50 checks in a request. Only 16 have an entry, and only every third check of an entry
// writes to Redis.
func TestIdleStandbysShareRequestsAndRarelyWrite(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const names = 200
		z := fixture.New(t, fixture.WithoutClientInfo)
		z.WaitForJobs(z.Client, names)
		time.Sleep(11 * time.Second)
		before := writeCount(z)
		if got := requestsDuring(z, 30*time.Second); got > 6*names/50 {
			t.Errorf("got %d requests for 6 checks of %d names, want at least 50 checks in each", got, names)
		}
		// Two renewals of each entry, with the TTLs of its two keys.
		if got, want := writeCount(z)-before, 2*3*16; got > want {
			t.Errorf("got %d writes in 30 s, want at most %d", got, want)
		}
	})
}
