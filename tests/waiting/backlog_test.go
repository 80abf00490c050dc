package waiting

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/attribute"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// These tests cover the limits of the rules for a backlog. Package progress tests the recovery.

// holdJobs locks the first n jobs with another client, and lets z.Client measure its latency.
func holdJobs(z *fixture.Env, n int) (holds []holdfast.Hold) {
	other := z.DirectClient()
	for i := range n {
		holds = append(holds, z.MustLock(other.RLock(fixture.JobName(i))))
		z.MustUnlock(z.MustLock(z.Lock))
	}
	return holds
}

func jobNames(n int) (names []string) {
	for i := range n {
		names = append(names, fixture.JobName(i))
	}
	return names
}

func awaitJobs(z *fixture.Env, n int) (waiters []*fixture.Waiter) {
	for i := range n {
		waiters = append(waiters, z.StartAcquire(z.Client.RLock(fixture.JobName(i)).Lock, holdfast.WithWait(29*time.Second)))
	}
	return waiters
}

func TestADistantRedisKeepsItsQueues(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.MustUnlock(z.MustLock(z.Lock))
		z.Server.SetRoundTrip(40 * time.Millisecond) // as after a failover to another region
		holdJobs(z, 50)
		awaitJobs(z, 50)
		time.Sleep(time.Second)
		if got := queueCount(z); got != 50 {
			z.Errorf("got %d queues, want 50", got)
		}
	})
}

func TestAStallOfAnIdleRedisHardlyAffectsWaiters(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		holds := holdJobs(z, 50)
		z.TryAll(z.Client, jobNames(50)) // the first batch tests the server
		time.Sleep(time.Second)
		// The stall is too brief for duplicates, which would get prompt replies.
		z.Server.SetRoundTrip(90 * time.Millisecond)
		waiters := awaitJobs(z, 50)
		time.Sleep(time.Millisecond)
		z.Server.SetRoundTrip(redistest.RoundTrip)
		time.Sleep(150 * time.Millisecond)
		for i, h := range holds {
			start := time.Now()
			z.MustUnlock(h)
			z.AcquiresWithin(10*time.Millisecond, start, waiters[i])
		}
		z.MustLock(z.Other)
		z.StartAcquire(z.Lock.Lock)
		if time.Sleep(10 * time.Millisecond); z.QueueLength() != 1 {
			z.Error("got no queue for a new waiter, want one")
		}
	})
}

func TestQueuesReturnAfterABacklog(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		holdJobs(z, 50)
		server := limitCapacity(z, time.Millisecond)
		// A refusal may be judged by the previous round trip, so that one is slow too.
		z.Server.SetRoundTrip(30 * time.Millisecond)
		z.MustUnlock(z.MustLock(z.Lock))
		z.Server.SetRoundTrip(redistest.RoundTrip)
		awaitJobs(z, 50)
		time.Sleep(time.Second)
		if got := queueCount(z); got > 16 {
			z.Errorf("in the backlog: got %d queues, want at most 16", got)
		}
		server.SetServiceTime(0)
		time.Sleep(10 * time.Second)
		if got := queueCount(z); got != 50 {
			z.Errorf("after it: got %d queues, want 50", got)
		}
	})
}

// With the lookups, seeds 40000, 40002 and 40003 of package progress recover more slowly if
// every call is traced.
func TestABacklogSuspendsEarlyHolderLookups(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		r := fixture.NewRecorder()
		// The backlog can exceed the fixture's read timeout.
		rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.ReadTimeout = time.Minute })
		z.Client = z.NewClient(rdb, r.Options()...)
		z.Lock = z.Client.RLock("orders")
		holdJobs(z, 50)
		z.MustLock(z.DirectClient().RLock("stock"))
		server := limitCapacity(z, time.Millisecond)
		z.Server.SetRoundTrip(30 * time.Millisecond) // as in TestQueuesReturnAfterABacklog
		z.MustUnlock(z.MustLock(z.Lock))
		z.Server.SetRoundTrip(redistest.RoundTrip)
		awaitJobs(z, 50)
		time.Sleep(time.Second)
		namesHolder := func() bool {
			span := z.BlockedSpan(r, z.Client.RLock("stock"), 900*time.Millisecond)
			return slices.ContainsFunc(span.Attributes(), func(kv attribute.KeyValue) bool {
				return kv.Key == tracing.AttrHolderOwner
			})
		}
		if namesHolder() {
			z.Error("in the backlog: got a holder, want no lookup")
		}
		server.SetServiceTime(0)
		if time.Sleep(10 * time.Second); !namesHolder() {
			z.Error("after it: got no holder, want one")
		}
	})
}

// uneven returns a function whose results are one to two times delay while slow is set. Equal
// delays would count as distance.
func uneven(slow *atomic.Bool, delay time.Duration) func() time.Duration {
	var n atomic.Int64
	return func() time.Duration {
		if !slow.Load() {
			return 0
		}
		return delay + delay*time.Duration(n.Add(7)%17)/17
	}
}

// useSlowClient replaces z.Client. While slow is set, its requests take one to two times the
// given delay. attempts counts its acquires of plain locks.
func useSlowClient(z *fixture.Env, delay time.Duration, opts ...holdfast.Option) (slow *atomic.Bool, attempts *atomic.Int64) {
	slow, attempts = new(atomic.Bool), new(atomic.Int64)
	rdb := z.Server.Client(z.T, func(o *redis.Options) { o.Dialer = redistest.SlowPath(uneven(slow, delay)) })
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		for _, cmd := range cmds {
			attempts.Add(int64(strings.Count(fmt.Sprintln(cmd.Args()...), "rlock.acquire")))
		}
		return send()
	}))
	z.Client = z.NewClient(rdb, opts...)
	z.Lock = z.Client.RLock("orders")
	return slow, attempts
}

// wantAQueueForEachJob starts a waiter for each of n held jobs, one after the other.
func wantAQueueForEachJob(z *fixture.Env, n int) {
	z.Helper()
	for _, name := range jobNames(n) {
		z.StartAcquire(z.Client.RLock(name).Lock, holdfast.WithWait(29*time.Second))
		time.Sleep(20 * time.Millisecond)
	}
	if time.Sleep(time.Second); queueCount(z) != n {
		z.Errorf("got %d queues, want %d", queueCount(z), n)
	}
}

func TestANewDistanceWithJitterIsLearnedWithin16Seconds(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		slow, _ := useSlowClient(z, 70*time.Millisecond)
		holdJobs(z, 50)
		slow.Store(true)
		for start := time.Now(); time.Since(start) < 16*time.Second; {
			z.MustUnlock(z.MustLock(z.Lock))
		}
		wantAQueueForEachJob(z, 50)
	})
}

// The hook stands for the pool, because go-redis cannot wait for a connection in virtual time.
func TestAWaitForAConnectionIsNoBacklog(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var busy atomic.Bool
		rdb, wait := z.Dial(z.Server.Addr()), uneven(&busy, 40*time.Millisecond)
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			if name := cmds[0].Name(); name != "hello" && name != "client" {
				time.Sleep(wait())
			}
			return send()
		}))
		z.Client = z.NewClient(rdb)
		z.Lock = z.Client.RLock("orders")
		holdJobs(z, 50)
		busy.Store(true)
		wantAQueueForEachJob(z, 50)
	})
}

// No queue would remove its mark if it died.
func TestAWriterWithoutAnEntryLeavesAShortMark(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		slow, _ := useSlowClient(z, 20*time.Millisecond)
		holdJobs(z, 20)
		z.MustLock(z.DirectClient().ReadWriteLock("catalog").ReadLock())
		slow.Store(true)
		awaitJobs(z, 20)
		time.Sleep(500 * time.Millisecond)
		z.StartAcquire(z.Client.ReadWriteLock("catalog").WriteLock().Lock)
		time.Sleep(time.Second)
		if ttl, err := z.Server.Do(z.Ctx(), "PTTL", keys.WaitingWriters("catalog")).Int(); ttl <= 0 || ttl > 2000 {
			z.Errorf("got a mark for %d ms (%v), want one for at most 2 s", ttl, err)
		}
	})
}

func TestAClientWithABacklogJoinsTheQueueOfOthers(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		slow, _ := useSlowClient(z, 12*time.Millisecond)
		holdJobs(z, 20)
		z.TryAll(z.Client, jobNames(20)) // the first batch would take three round trips
		z.MustLock(z.Other)
		z.Enqueue(z.Context(), z.DirectClient().RLock("orders").Lock)

		slow.Store(true)
		awaitJobs(z, 20)
		time.Sleep(200 * time.Millisecond)
		z.StartAcquire(z.Lock.Lock)
		time.Sleep(time.Second)
		if got := z.QueueLength(); got != 2 {
			z.Errorf("got %d entries, want 2", got)
		}
	})
}

func TestALargeMultiLockQueuesInABacklog(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		slow, _ := useSlowClient(z, 60*time.Millisecond)
		holdJobs(z, 20)
		z.MustLock(z.Other)
		members := []holdfast.Lock{z.Lock}
		for i := range 7 {
			members = append(members, z.Client.RLock(fmt.Sprint("sku:", i)))
		}

		slow.Store(true)
		awaitJobs(z, 20)
		time.Sleep(time.Second)
		z.StartAcquire(z.Client.MultiLock(members...).Lock)
		time.Sleep(1500 * time.Millisecond)
		if got := z.QueueLength(); got != 1 {
			z.Errorf("got %d entries, want 1", got)
		}
	})
}

// The call gets the account, finds its quorum member busy, and then collects.
func TestAMultiLockThatKeepsAMemberQueuesAtAQuorumLockInABacklog(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		slow, _ := useSlowClient(z, 60*time.Millisecond)
		holdJobs(z, 20)
		z.MustLock(z.DirectClient().RLock("account"), holdfast.WithLease(1500*time.Millisecond))

		slow.Store(true)
		z.StartAcquire(z.Client.MultiLock(z.Client.RLock("account"), z.Client.RedLock(z.Lock)).Lock)
		time.Sleep(time.Second)
		z.MustLock(z.Other) // only now, because the call keeps nothing behind a long hold
		awaitJobs(z, 20)
		time.Sleep(2500 * time.Millisecond)
		if got := z.QueueLength(); got != 1 {
			z.Errorf("got %d entries, want 1", got)
		}
	})
}

// changeHands makes the first n jobs appear to change hands among other clients once a second.
func changeHands(z *fixture.Env, n, seconds int) {
	for range seconds {
		for _, name := range jobNames(n) {
			z.Exec("PUBLISH", keys.Channel(name), 0)
		}
		time.Sleep(time.Second - time.Duration(n)*redistest.RoundTrip)
	}
}

// startBacklog gives a slow client a waiter for each of n jobs, which keep changing hands.
func startBacklog(z *fixture.Env, n int, slow *atomic.Bool) ([]holdfast.Hold, []*fixture.Waiter) {
	holds := holdJobs(z, n)
	slow.Store(true)
	// The window needs four slow round trips, and the waiters' attempts may share fewer.
	for range 2 {
		z.MustUnlock(z.MustLock(z.Lock))
	}
	waiters := awaitJobs(z, n)
	changeHands(z, n, 2)
	return holds, waiters
}

func TestABacklogLimitsRepeatedAttemptsUntilRedisIsFast(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const names = 100
		slow, attempts := useSlowClient(z, 100*time.Millisecond)
		holds, waiters := startBacklog(z, names, slow)
		attempts.Store(0)
		changeHands(z, names, 2)
		if got := attempts.Load(); got < 40 || got > 80 {
			z.Errorf("got %d attempts in 2s, want four in each round trip of 100 to 200ms", got)
		}

		slow.Store(false)
		start := time.Now()
		for _, h := range holds {
			z.MustUnlock(h)
		}
		for _, w := range waiters {
			z.AcquiresWithin(300*time.Millisecond, start, w)
		}
	})
}

// The window alone would need 15 s.
func TestAFullWindowDelaysAnAttemptByAtMostFiveSeconds(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		slow, _ := useSlowClient(z, 200*time.Millisecond)
		holds, waiters := startBacklog(z, 200, slow)
		start := time.Now()
		for _, h := range holds {
			z.MustUnlock(h)
		}
		for _, w := range waiters {
			z.AcquiresWithin(6*time.Second, start, w)
		}
	})
}

// fillWindow gives z.Client a backlog whose window stays full for seconds. A last attempt has
// time for two usual round trips. The grace period is off, because its check takes a second one
// if the pool happens to dial, and both may be slower than usual.
func fillWindow(z *fixture.Env) {
	slow, _ := useSlowClient(z, 40*time.Millisecond, fixture.WithoutGrace)
	startBacklog(z, 300, slow)
}

func TestFirstAndLastAttemptsPassAFullWindow(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fillWindow(z)
		held := z.MustLock(z.Other)
		start := time.Now()
		z.AcquiresWithin(200*time.Millisecond, start, z.StartAcquire(z.Client.RLock("free").Lock))

		// Its wait is too short for a turn in the window.
		w := z.StartAcquire(z.Lock.Lock, holdfast.WithWait(600*time.Millisecond))
		time.Sleep(200 * time.Millisecond)
		z.MustUnlock(held)
		z.AwaitAndUnlock(time.Second, w)
	})
}

func TestAShortWaitBehindAnUnlimitedOneAcquiresAfterABacklog(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const names = 30
		slow, _ := useSlowClient(z, 150*time.Millisecond)
		holds := holdJobs(z, names)
		slow.Store(true)
		var requests []*fixture.Waiter
		for _, name := range jobNames(names) {
			lock := z.Client.RLock(name)
			z.StartAcquire(func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
				return nil, lock.Do(ctx, func(context.Context) error { return nil }, opts...)
			})
			time.Sleep(time.Millisecond)
			requests = append(requests, z.StartAcquire(lock.Lock, holdfast.WithWait(3*time.Second)))
		}
		time.Sleep(1500 * time.Millisecond)
		slow.Store(false)
		time.Sleep(300 * time.Millisecond) // for the slow requests in flight
		for i, h := range holds {
			z.MustUnlock(h)
			z.AwaitAndUnlock(100*time.Millisecond, requests[i])
		}
	})
}

func TestACallBehindARefusedMultiLockIsNotDelayedByAFullWindow(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fillWindow(z)
		held := z.MustLock(z.Other)
		multi := z.Client.MultiLock(z.Lock, z.Client.RLock("stock"))
		z.StartAcquire(func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
			return nil, multi.Do(ctx, func(context.Context) error { return nil }, opts...)
		}, holdfast.WithWait(10*time.Second))
		time.Sleep(400 * time.Millisecond)
		z.MustUnlock(held)
		z.AwaitAndUnlock(time.Second, z.StartAcquire(z.Lock.Lock, holdfast.WithWait(time.Second)))
	})
}

// A head that gave way instead would send its successor to the back of the window's queue.
func TestALateHeadWithFollowersPassesAFullWindow(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fillWindow(z)
		held := z.MustLock(z.Other)
		head := z.StartAcquire(z.Lock.Lock, holdfast.WithWait(800*time.Millisecond))
		time.Sleep(400 * time.Millisecond)
		z.StartAcquire(z.Lock.Lock, holdfast.WithWait(800*time.Millisecond))
		z.MustUnlock(held)
		z.AwaitAndUnlock(time.Second, head)
	})
}
