package progress

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// An opener returns the call with which a client requests the whole lock.
type opener func(c *holdfast.Client) fixture.AcquireFunc

// forEachKind runs test in virtual time for each lock type.
func forEachKind(t *testing.T, test func(z *fixture.Env, open opener)) {
	t.Parallel()
	for _, k := range kinds {
		if k.sizes > 1 {
			continue // its whole lock is the write lock, which is a kind of its own
		}
		redistest.RunVirtual(t, k.name, func(t *testing.T) {
			test(fixture.New(t), func(c *holdfast.Client) fixture.AcquireFunc { return k.open(c, 1, 1) })
		})
	}
}

// queued returns the number of entries in the advisory queue and in the fair queue.
func queued(z *fixture.Env) int {
	n, err := z.Server.Do(z.Ctx(), "LLEN", keys.Queue("orders")).Int()
	z.WantError("LLEN", err, nil)
	return n + z.QueueLength()
}

// Calls arrive at several times the capacity. With two clients, each has a long local queue.
// With 24 and a short wait, most calls are alone in their client.
func TestHeavyOverloadKeepsTheThroughput(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]scenario{
		"few clients":  {kind: kinds[0], clients: 2, load: 20, hold: 20 * time.Millisecond, wait: 200 * time.Millisecond},
		"fair":         {kind: kinds[1], clients: 2, load: 10, hold: time.Millisecond, wait: 100 * time.Millisecond},
		"many clients": {kind: kinds[0], clients: 24, load: 4, hold: time.Millisecond, wait: 50 * time.Millisecond},
	} {
		s.sizes, s.holders, s.roundTrip, s.lease, s.turns = 1, 1, 5*time.Millisecond, 10*time.Second, 40
		redistest.RunVirtual(t, name, func(t *testing.T) { check(t, s, 1) })
	}
}

// The heir arrives after another client's waiter. When the caller ahead of it in its own
// client gives up, most of the heir's wait has passed, so it takes over that caller's place.
func TestACallerNearTheEndOfItsWaitInheritsThePlaceOfTheHead(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.DirectClient().RLock("orders"))
		z.StartAcquire(z.Lock.Lock, holdfast.WithWait(200*time.Millisecond))
		time.Sleep(30 * time.Millisecond)
		other := z.StartAcquire(z.DirectClient().RLock("orders").Lock)
		time.Sleep(30 * time.Millisecond)
		heir := z.StartAcquire(z.Lock.Lock, holdfast.WithWait(200*time.Millisecond))
		time.Sleep(150 * time.Millisecond)
		z.MustUnlock(h)
		z.AwaitAndUnlock(time.Second, heir)
		z.AwaitAndUnlock(time.Second, other)
	})
}

// The lock is released 2 ms before the wait of its only waiter ends.
func TestALateWaiterThatIsAloneKeepsWaiting(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		h := z.MustAcquire(open(z.DirectClient()))
		w := z.StartAcquire(open(z.Client), holdfast.WithWait(time.Second))
		time.Sleep(998 * time.Millisecond)
		z.MustUnlock(h)
		z.AwaitAndUnlock(time.Second, w)
	})
}

// A waiter with 5 ms left has given way to the one behind it, but fails only when its wait
// ends.
func TestALateWaiterLeavesTheQueueAndFailsOnTime(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		h := z.MustAcquire(open(z.DirectClient()))
		start := time.Now()
		late := z.StartAcquire(open(z.Client), holdfast.WithWait(time.Second))
		time.Sleep(100 * time.Millisecond)
		next := z.StartAcquire(open(z.DirectClient()))
		time.Sleep(895 * time.Millisecond)
		if n := queued(z); n != 1 {
			z.Errorf("queue entries: got %d, want 1", n)
		}
		<-late.Done
		z.WantError("the late waiter", late.Err, holdfast.ErrNotAcquired)
		if took := late.At.Sub(start); took != time.Second {
			z.Errorf("the late waiter: got an error after %v, want 1s", took)
		}
		z.MustUnlock(h)
		z.AwaitAndUnlock(time.Second, next)
	})
}

// The first caller is canceled before its reply, so no attempt has ended when the late
// caller becomes the head. An attempt of its own would only delay the newest caller.
func TestALateHeadGivesWayBeforeAnyReply(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, recorder := fixture.New(t), fixture.NewRecorder()
		lock := z.DirectClient(recorder.Options()...).RLock("orders")
		z.MustUnlock(z.MustLock(lock))
		z.WantError("pausing", z.Server.Pause(), nil)
		first, cancel := context.WithCancel(z.Ctx())
		fixture.StartWaiter(first, lock)
		time.Sleep(time.Millisecond)
		late := z.StartAcquire(lock.Lock, holdfast.WithWait(300*time.Millisecond))
		time.Sleep(200 * time.Millisecond)
		newest := z.StartAcquire(lock.Lock)
		time.Sleep(95 * time.Millisecond)
		cancel()
		<-late.Done
		madeNoAttempt := func(s sdktrace.ReadOnlySpan) bool {
			return slices.Contains(s.Attributes(), attribute.Int("lock.attempts", 0))
		}
		if !slices.ContainsFunc(recorder.Ended(t, tracing.SpanAcquire), madeNoAttempt) {
			t.Error("got an attempt by the late caller, want none")
		}
		z.WantError("resuming", z.Server.Resume(), nil)
		z.AwaitAndUnlock(time.Second, newest)
	})
}

// The first waiter misses the release, so its last attempt acquires the lock. The
// connection breaks before the reply. Neither the duplicate of that attempt nor a rollback
// may let the next waiter in while the first one trusts its hold.
func TestARepeatedLastAttemptKeepsExclusion(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		h := z.MustAcquire(open(z.DirectClient()))
		late := z.StartAcquire(open(z.Client), holdfast.WithWait(time.Second))
		time.Sleep(100 * time.Millisecond)
		next := z.StartAcquire(open(z.DirectClient()))
		time.Sleep(880 * time.Millisecond)
		z.Proxy.BlackHolePubSub(true)
		z.Proxy.OnNext("EVALSHA", faultproxy.ResetAfter)
		z.MustUnlock(h)
		<-late.Done
		z.Proxy.BlackHolePubSub(false)
		if late.Err != nil {
			z.Fatalf("the late waiter: got %v, want the lock", late.Err)
		}
		select {
		case <-next.Done:
			z.Fatalf("the next waiter: got %v while the lock is held, want it to wait", next.Err)
		case <-time.After(6 * time.Second):
		}
		z.MustUnlock(late.Hold)
		z.AwaitAndUnlock(time.Second, next)
	})
}

// A waiter is canceled after its attempt has acquired the lock, but before the reply.
// Its rollback notifies the next waiter, which would otherwise sleep on a free lock.
func TestARollbackPassesTheTurnOn(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.WarmUp()
		h := z.MustLock(z.DirectClient().RLock("orders"))
		ctx, cancel := context.WithCancel(z.Context())
		defer cancel()
		second := z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock)
		z.Enqueue(ctx, z.Lock.Lock)
		next := z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock)
		// Once the lock has changed hands, the last waiter listens only for its own turn.
		z.MustUnlock(h)
		<-second.Done
		time.Sleep(100 * time.Millisecond)
		z.InjectFault(faultproxy.DelayReply(time.Second))
		z.MustUnlock(second.Hold)
		time.Sleep(time.Millisecond)
		// The first release is lost. If the queue entry were removed after it, that would
		// notify the waiter too.
		var releases atomic.Int64
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs("rlock.release") && releases.Add(1) == 1 {
				return faultproxy.ResetBefore
			}
			return faultproxy.Pass
		})
		cancel()
		z.AcquiresWithin(advisory.HeadDelay*9/10, time.Now(), next)
	})
}

// Redis pauses for 1.5 s, which cuts the attempt of the first caller short. The lock is
// free afterwards, and the 100 callers behind that one have 300 ms left.
func TestAStallDoesNotMakeWaitersGiveUpEarly(t *testing.T) {
	redistest.QuickRows(t, "plain|fair")
	forEachKind(t, func(z *fixture.Env, open opener) {
		z.MustAcquire(open(z.DirectClient()), holdfast.WithLease(300*time.Millisecond))
		acquire := open(z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.ReadTimeout = 0 })))
		z.StartAcquire(acquire, holdfast.WithWait(1500*time.Millisecond))
		time.Sleep(100 * time.Millisecond)
		var callers sync.WaitGroup
		var failed atomic.Int64
		for range 100 {
			callers.Go(func() {
				if h, err := acquire(context.Background(), holdfast.WithWait(1900*time.Millisecond)); err != nil {
					failed.Add(1)
				} else {
					z.WantError("Unlock", h.Unlock(z.Context()), nil)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		z.WantError("Pause", z.Server.Pause(), nil)
		time.Sleep(1500 * time.Millisecond)
		z.WantError("Resume", z.Server.Resume(), nil)
		callers.Wait()
		if n := failed.Load(); n > 0 {
			z.Errorf("failed calls: got %d, want none", n)
		}
	})
}

// One client requests 100 different numbers of permits, largest first. Few of them have a
// queue entry at one time, and all acquire.
func TestManyRequestSizesShareFewQueueEntries(t *testing.T) {
	fixture.ForEachSemaphore(t, 300, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Other, 300)
		var callers sync.WaitGroup
		for n := 300; n > 0; n -= 3 {
			callers.Go(func() {
				z.WantError("Do", z.Mine.Do(z.Context(), n, noWork), nil)
			})
			time.Sleep(time.Millisecond)
		}
		if n := z.QueueLength(); n > 16+9 {
			z.Errorf("queue entries: got %d, want 16 and one for each power of two", n)
		}
		z.MustUnlock(h)
		callers.Wait()
	})
}

// Ten callers with the same deadline are all late when the lock is released. None of them
// gives way to the others, which have no more time.
func TestLateCallersThatArrivedTogetherAllAcquire(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Other)
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() {
				z.WantError("Do", z.Lock.Do(z.Context(), noWork, holdfast.WithWait(time.Second)), nil)
			})
		}
		time.Sleep(991 * time.Millisecond)
		z.MustUnlock(h)
		callers.Wait()
	})
}

// Each caller becomes the head with most of its wait ahead, and gives up behind a long hold.
func TestHeadsThatKeepChangingBehindALongHoldCostNoRequests(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("HSET", "orders", "holder:1", 1) // a holder that sends no requests
		z.Exec("EXPIRE", "orders", 3600)
		before := z.RequestCount()
		for range 100 {
			z.StartAcquire(z.Lock.Lock, holdfast.WithWait(150*time.Millisecond))
			time.Sleep(100 * time.Millisecond)
		}
		if got := z.RequestCount() - before; got > 20 {
			z.Errorf("got %d requests for 100 calls, want at most 20", got)
		}
	})
}

// Requests for more permits than the semaphore has occupy all ordered lanes, and the next
// one is first in the lane of a request that fits.
func TestOversizedRequestsInEveryLaneBlockNobody(t *testing.T) {
	fixture.ForEachSemaphore(t, 100, func(z *fixture.Semaphores) {
		var last *fixture.Waiter
		for n := 127; n >= 110; n-- {
			last = z.StartAcquire(fixture.AcquirePermits(z.Mine.Acquire, n))
			time.Sleep(10 * time.Millisecond)
		}
		z.WantError("Do", z.Mine.Do(z.Context(), 70, noWork, holdfast.WithWait(time.Second)), nil)
		z.WantError("AddPermits", z.Other.AddPermits(z.Context(), 10), nil)
		z.AwaitAndUnlock(time.Second, last)
	})
}

func noWork(context.Context) error { return nil }
