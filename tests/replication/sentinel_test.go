package replication

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// If the replica has the lock, the hold survives unless the failover outlasts its lease,
// and the waiter resubscribes on the new master. If the replica lacks the lock, the hold
// is lost. The waiter acquires in either case.
func TestAWaiterAcquiresAfterASentinelFailover(t *testing.T) {
	t.Parallel()
	const lease = 3 * time.Second
	for _, row := range []struct {
		name  string
		lacks bool
	}{{"the replica has the lock", false}, {"the replica lacks the lock", true}} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			sentinel := redistest.StartSentinel(t, 1)
			z := &fixture.Env{T: t, Server: sentinel.Nodes[1]}
			client := func() *holdfast.Client {
				return z.NewClient(sentinel.Client(t), holdfast.WithWatchdogTimeout(lease))
			}
			lock, other := client().RLock("orders"), client().RLock("orders")
			h := z.MustLock(lock)
			redistest.Eventually(z, fixture.Timeout, "the replica has the lock", func() bool { return z.Exists("orders") })
			if row.lacks { // as if it had not been replicated
				z.Exec("CONFIG", "SET", "replica-read-only", "no")
				z.Exec("DEL", "orders")
			}
			w := fixture.StartWaiter(t.Context(), other, holdfast.WithLease(time.Minute))
			old := sentinel.Master()
			awaitSubscriber(&fixture.Env{T: t, Server: old}, keys.Channel("orders"))
			old.Kill()
			sentinel.WaitNewMaster(t, old)
			// After a lease, the hold has been renewed on the new master or is lost.
			select {
			case <-h.Done():
				z.WantError("the hold", h.Err(), holdfast.ErrLost)
			case <-time.After(lease + lease/3):
				z.WantError("the hold", h.Err(), nil)
			}
			switch survived := h.Err() == nil; {
			case row.lacks && survived:
				z.Error("got a valid hold without its key, want ErrLost")
			case survived:
				awaitSubscriber(z, keys.Channel("orders"))
				z.WantCount(h, "1")
				z.MustUnlock(h)
			}
			z.AwaitAndUnlock(lease+6*time.Second, w)
			z.AwaitFree(fixture.Slack)
		})
	}
}

// A replicated permit is either renewed and counted on the new master, or reported lost
// and freed. A latch's waiter resubscribes on the new master, and returns when it opens.
// A rate limiter's replicated grants still count.
func TestPermitsAndALatchSurviveASentinelFailover(t *testing.T) {
	t.Parallel()
	const lease = 3 * time.Second
	sentinel := redistest.StartSentinel(t, 1)
	z := &fixture.Env{T: t, Server: sentinel.Nodes[1]}
	client := func() *holdfast.Client {
		return z.NewClient(sentinel.Client(t), holdfast.WithWatchdogTimeout(lease))
	}
	semaphore := client().Semaphore("permits", holdfast.WithInitialPermits(2))
	h, err := semaphore.Acquire(z.Ctx(), 1)
	z.WantError("Acquire", err, nil)
	latch, ctx := client().CountDownLatch("run"), t.Context()
	_, err = latch.TrySetCount(ctx, 1)
	z.WantError("TrySetCount", err, nil)
	limiter := client().RateLimiter("payments", 3, time.Hour)
	z.WantError("the rate limiter", limiter.Acquire(ctx, 2), nil)
	waiter, opened := client().CountDownLatch("run"), make(chan error, 1)
	go func() { opened <- waiter.Wait(ctx) }() // ends with ctx at the latest
	redistest.Eventually(z, fixture.Timeout, "the replica has all three", func() bool {
		return z.Exists("permits") && z.Exists("run") && z.Exists("payments")
	})
	old := sentinel.Master()
	awaitSubscriber(&fixture.Env{T: t, Server: old}, keys.LatchChannel("run", false))
	old.Kill()
	sentinel.WaitNewMaster(t, old)
	select {
	case <-h.Done(): // the new master came too late for a renewal
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
	case <-time.After(lease + lease/3):
		free, held, err := semaphore.Permits(ctx)
		z.WantError("Permits", err, nil)
		if free != 1 || held != 1 {
			z.Errorf("Permits: got %d free, %d held, want 1 of each", free, held)
		}
		z.WantError("Unlock", h.Unlock(ctx), nil)
	}
	redistest.Eventually(z, fixture.Timeout, "all permits are free", func() bool {
		free, _, err := semaphore.Permits(ctx)
		return err == nil && free == 2
	})
	awaitSubscriber(z, keys.LatchChannel("run", false))
	z.WantError("CountDown", latch.CountDown(ctx), nil)
	z.WantError("Wait", redistest.Await(t, fixture.Timeout, "Wait returns", opened), nil)
	z.WantError("the rate limiter's last permit", limiter.Acquire(z.Ctx(), 1), nil)
	z.WantError("a permit beyond the rate", limiter.Acquire(z.Ctx(), 1), holdfast.ErrNotAcquired)
}

// awaitSubscriber waits until channel has a subscriber on z.Server. A waiter that has not
// subscribed there would still succeed, but only through its fallback poll.
func awaitSubscriber(z *fixture.Env, channel string) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, channel+" has a subscriber on "+z.Server.Addr(), func() bool {
		reply, err := z.Server.Do(z.Ctx(), "PUBSUB", "NUMSUB", channel).Slice()
		return err == nil && reply[1] != int64(0)
	})
}
