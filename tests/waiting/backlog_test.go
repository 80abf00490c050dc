package waiting

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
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
		waiters = append(waiters, z.StartAcquire(z.Client.RLock(fixture.JobName(i)).Lock, holdfast.WithWait(20*time.Second)))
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

func TestAClientWithABacklogJoinsTheQueueOfOthers(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var slow atomic.Bool
		var requests atomic.Int64
		rdb := z.Dial(z.Server.Addr())
		rdb.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
			if slow.Load() {
				time.Sleep(time.Duration(12+requests.Add(1)%13) * time.Millisecond)
			}
			return send()
		}))
		z.Client = z.NewClient(rdb)
		z.Lock = z.Client.RLock("orders")
		holdJobs(z, 20)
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
