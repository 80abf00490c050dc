package waiting

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Twelve clients acquire one lock in a loop. An acquisition costs at most five requests,
// and each client gets at least half of an even share.
func TestContentionCostsFewRequestsAndGivesEvenShares(t *testing.T) {
	redistest.QuickRows(t, "plain|semaphore")
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		const clients = 12
		var counters []*atomic.Int64
		for i := range clients {
			turns, _ := startLoop(z, kind.open(z.DirectClient(), i), time.Millisecond)
			counters = append(counters, turns)
		}
		time.Sleep(30 * time.Millisecond)
		for _, turns := range counters {
			turns.Store(0)
		}
		before := z.RequestCount()
		time.Sleep(100 * time.Millisecond)
		requests := z.RequestCount() - before
		var shares []int64
		var total int64
		for _, turns := range counters {
			shares = append(shares, turns.Load())
			total += turns.Load()
		}
		if total < 50 || requests > 5*total {
			z.Errorf("got %d requests for %d turns, want at most 5 for each of at least 50", requests, total)
		}
		if 2*clients*slices.Min(shares) < total {
			z.Errorf("got turns %v, want at least half an even share each", shares)
		}
	})
}

// A client's next caller often takes the turn that was just offered to another client,
// which is then notified that it is next. It must still act on the offer, because it gets
// no second one. Four clients with eight callers each must complete at least 90 turns of
// 1 ms in 150 ms.
func TestABusyLockWithSeveralCallersPerClientIsNeverIdle(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		var counters []*atomic.Int64
		for range 4 {
			l := z.DirectClient().RLock("orders")
			for range 8 {
				turns, _ := startLoop(z, l.Lock, time.Millisecond)
				counters = append(counters, turns)
			}
		}
		time.Sleep(150 * time.Millisecond)
		var total int64
		for _, turns := range counters {
			total += turns.Load()
		}
		if total < 90 { // a turn takes 1 ms and two round trips
			t.Errorf("got %d turns in 150 ms, want at least 90", total)
		}
	})
}

// One client has eight callers, and four clients have one each. The queue is ordered by
// call, so every caller gets at least half as many turns as any other.
func TestTurnsAreSharedPerCallerAndNotPerClient(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		var counters []*atomic.Int64
		for _, callers := range []int{8, 1, 1, 1, 1} {
			l := z.DirectClient().RLock("orders")
			for range callers {
				turns, _ := startLoop(z, l.Lock, 2*time.Millisecond)
				counters = append(counters, turns)
			}
		}
		time.Sleep(200 * time.Millisecond)
		var shares []int64
		for _, turns := range counters {
			shares = append(shares, turns.Load())
		}
		if 2*slices.Min(shares) < slices.Max(shares) {
			t.Errorf("got turns %v, want about the same for every caller", shares)
		}
	})
}

// Four clients wait for 3 s. All of them acquire in their order of arrival within 10 ms
// of the release, and the keys of the advisory queue are gone afterwards.
func TestQueuedWaitersAcquireInOrderAndLeaveNoQueueKeys(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		h := z.MustAcquire(kind.open(z.DirectClient(), 0))
		var waiters []*fixture.Waiter
		for range 4 {
			waiters = append(waiters, z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0)))
		}
		time.Sleep(3 * time.Second) // several entry leases
		start := time.Now()
		z.MustUnlock(h)
		for _, w := range waiters {
			z.AcquiresWithin(10*time.Millisecond, start, w)
		}
		if z.Exists(keys.AdvisoryQueue("orders")) || z.Exists(keys.AdvisoryTimeouts("orders")) {
			z.Error("the queue still exists")
		}
	})
}

// In a moving queue, a waiter checks its entry 600 ms after its last attempt. The test
// releases the lock at each millisecond around that time. The turn must be offered like
// any other, so all waiters acquire within ten round trips.
func TestATurnIsOfferedJustBeforeAWaiterChecksItsEntry(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		first, second := z.DirectClient().RLock("orders"), z.DirectClient().RLock("orders")
		for delay := 585 * time.Millisecond; delay < 625*time.Millisecond; delay += time.Millisecond {
			h := z.MustLock(z.Other)
			waiters := []*fixture.Waiter{z.Enqueue(z.Ctx(), z.Lock.Lock), z.Enqueue(z.Ctx(), first.Lock), z.Enqueue(z.Ctx(), second.Lock)}
			z.MustUnlock(h) // the others see the lock change hands, and stop resting
			time.Sleep(delay)
			start := time.Now()
			for _, w := range waiters {
				z.AcquiresWithin(10*redistest.RoundTrip, start, w)
			}
		}
	})
}

// A nearby client with two callers wins every race against a client with 5 ms of latency.
// It must still learn that the distant client is waiting, and yield to it. The distant
// client acquires before the first nearby caller has had more than three turns.
func TestADistantClientIsNotStarved(t *testing.T) {
	redistest.QuickRows(t, "plain")
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		for number := range 2 { // a writer or large request, then a reader or smaller one
			far := kind.open(z.DistantClient(5*time.Millisecond), number)
			near := z.DirectClient()
			turns, stop := startLoop(z, kind.open(near, 2*(1-number)), 30*time.Millisecond)
			time.Sleep(15 * time.Millisecond)
			_, stopSecond := startLoop(z, kind.open(near, 2*(1-number)), 30*time.Millisecond)
			turns.Store(0)
			h := z.MustAcquire(far, holdfast.WithWait(time.Second))
			if got := turns.Load(); got > 3 {
				z.Errorf("overtaken %d times by one caller, want at most 3", got)
			}
			z.MustUnlock(h)
			stop()
			stopSecond()
		}
	})
}

// A caller that acquires again immediately after each release never finds the lock busy.
// It must learn of the distant waiter from its own release, and yield after at most two
// turns.
func TestASingleLoopingCallerYieldsToADistantClient(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		turns, _ := startLoop(z, kind.open(z.DirectClient(), 0), 100*time.Millisecond)
		time.Sleep(10 * time.Millisecond)
		z.MustUnlock(z.MustAcquire(kind.open(z.DistantClient(5*time.Millisecond), 0), holdfast.WithWait(time.Second)))
		if got := turns.Load(); got > 2 {
			z.Errorf("the near caller had %d turns, want at most 2", got)
		}
	})
}

// A classic PUBLISH counts only the subscribers of one node, so a release cannot detect
// that another client is waiting. A later call must yield to that client all the same.
func TestAClusterWithoutShardedChannelsRespectsTheQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
		if major, _ := z.Server.Version(); major >= 7 {
			z.Exec("ACL", "SETUSER", "default", "-pubsub|shardnumsub", "-spublish", "-ssubscribe")
		}
		rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{z.Server.Addr()}})
		t.Cleanup(func() { _ = rdb.Close() })
		l := z.NewClient(rdb).RLock("orders")
		z.MustUnlock(z.MustLock(l))
		// This waiter is subscribed on another node.
		z.Exec("ZADD", keys.AdvisoryQueue("orders"), 1, "4294967296/1/"+keys.TurnChannel("orders", "other", ""))
		z.Exec("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(time.Second).UnixMilli(), "4294967296/1/"+keys.TurnChannel("orders", "other", ""))
		_, err := l.TryLock(z.Ctx(), 100*time.Millisecond, 0)
		z.WantError("a later call", err, holdfast.ErrNotAcquired)
	})
}

// A distant client's multi lock keeps waiting for a busy member. Another caller of that
// client must still get a turn.
func TestAWaiterDoesNotStarveBehindAMultiLockOfItsClient(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for range 3 {
			startLoop(z, z.DirectClient().RLock("orders").Lock, 20*time.Millisecond)
		}
		c := z.DistantClient(5 * time.Millisecond)
		startLoop(z, c.MultiLock(c.RLock("orders"), c.RLock("stock")).Lock, time.Millisecond)
		time.Sleep(200 * time.Millisecond)
		z.MustUnlock(z.MustLock(c.RLock("orders"), holdfast.WithWait(200*time.Millisecond)))
	})
}

// The first of two queued waiters is canceled. Its entry is gone when its call returns,
// and the second waiter acquires within 60 ms of the release.
func TestACanceledWaiterLeavesTheQueueBeforeItReturns(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		h := z.MustAcquire(kind.open(z.DirectClient(), 0))
		ctx, cancel := context.WithCancel(z.Ctx())
		first := z.Enqueue(ctx, kind.open(z.DirectClient(), 0))
		second := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0))
		cancel()
		if <-first.Done; z.QueueLength() != 1 {
			z.Errorf("got %d entries when the call returned, want 1", z.QueueLength())
		}
		start := time.Now()
		z.MustUnlock(h) // publishes only on the shared channel
		z.AcquiresWithin(60*time.Millisecond, start, second)
	})
}

// The first waiter acquires with a short lease and never unlocks, so no release is
// published. The second waiter must learn that lease when it becomes the head.
func TestANewHeadAcquiresWhenTheHoldersLeaseExpires(t *testing.T) {
	forContendedKinds(t, func(z *fixture.Env, kind contendedKind) {
		const lease = 200 * time.Millisecond
		h := z.MustAcquire(kind.open(z.DirectClient(), 0))
		abandoning := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0), holdfast.WithLease(lease))
		next := z.Enqueue(z.Ctx(), kind.open(z.DirectClient(), 0))
		z.MustUnlock(h)
		<-abandoning.Done
		z.AcquiresWithin(lease+15*time.Millisecond, abandoning.At, next)
	})
}

// Redisson listens only on the shared channel, so a release must publish there
// even if it offers a turn to a queued waiter.
func TestEveryReleaseIsPublishedOnTheSharedChannel(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		sub := z.Dial(z.Server.Addr()).Subscribe(z.Ctx(), keys.Channel("orders"))
		defer sub.Close()
		h := z.MustLock(z.Other)
		var waiters []*fixture.Waiter
		for range 3 {
			waiters = append(waiters, z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock))
		}
		z.MustUnlock(h)
		for _, w := range waiters {
			z.AwaitAndUnlock(time.Second, w)
		}
		for range 4 {
			if message, err := sub.ReceiveMessage(z.Ctx()); err != nil || message.Payload != "0" {
				t.Fatalf("got %v, %v, want the message 0", message, err)
			}
		}
	})
}

// Four clients have 500 waiters each. They send almost nothing while the lock is held,
// and at most five scripts per acquisition afterwards. At least 200 of them acquire, and
// no two holds overlap.
func TestTheCostOfATurnDoesNotGrowWithTheNumberOfWaiters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const clients, waiters, turns = 4, 500, 200
		held := z.MustLock(z.Other)
		ctx, cancel := context.WithCancel(z.Ctx())
		var inside fixture.OverlapCounter
		var all sync.WaitGroup
		errs := make(chan error, clients*waiters)
		for range clients {
			l := z.DirectClient().RLock("orders")
			for range waiters {
				all.Go(func() {
					h, err := l.Lock(ctx)
					if err != nil {
						return // canceled below
					}
					inside.Enter()
					if inside.Turns.Load() >= turns {
						cancel()
					}
					inside.Leave()
					if err := h.Unlock(context.Background()); err != nil {
						errs <- err
					}
				})
			}
		}
		redistest.Eventually(z, fixture.Timeout, "all clients are queued", func() bool { return z.QueueLength() == clients })
		z.AwaitClientChannels(clients + 1)
		wantFewCommandsWhileWaiting(z)
		before := z.CommandCount("evalsha")
		z.MustUnlock(held)
		all.Wait()
		cancel()
		close(errs)
		for err := range errs {
			z.Errorf("Unlock: %v", err)
		}
		grants := int(inside.Turns.Load())
		scripts := z.CommandCount("evalsha") - before
		if grants < turns || inside.Overlaps.Load() > 0 {
			z.Errorf("got %d grants and %d overlaps, want at least %d and none", grants, inside.Overlaps.Load(), turns)
		}
		if limit := 5 * (grants + 1); scripts > limit {
			z.Errorf("got %d scripts for %d releases to %d clients, want at most %d", scripts, grants+1, clients, limit)
		}
		z.AwaitFree(time.Second)
	})
}

// wantFewCommandsWhileWaiting checks that four waiting clients send almost no commands
// for two seconds.
func wantFewCommandsWhileWaiting(z *fixture.Env) {
	z.Helper()
	const watched = 2 * time.Second
	scripts, pings, subscribes := z.CommandCount("evalsha"), z.CommandCount("ping"), z.CommandCount("subscribe")
	time.Sleep(watched)
	scripts, pings, subscribes = z.CommandCount("evalsha")-scripts, z.CommandCount("ping")-pings, z.CommandCount("subscribe")-subscribes
	// The first client sends a script at most every 4.5 s and the other three every 600 ms.
	// Each sends a PING after a second without traffic.
	if scripts > 1+3*4 || pings > 12 || subscribes > 0 {
		z.Errorf("in %v: got %d scripts, %d PINGs and %d SUBSCRIBEs, want at most 13, 12 and 0", watched, scripts, pings, subscribes)
	}
}
