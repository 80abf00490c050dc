package overload

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// Each of 750 waiters checks its lock every 5 s, but Redis takes 6 s for one round. The
// client must not add retries, so it sends at most six checks per waiter in 30 s. The two
// batches that may be in flight take 1.6 s, well below the 3 s after which a client
// replaces its connections.
func TestIdleWaitersSendASlowServerNoMoreThanAFastOne(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const names = 750
		s := newSlowServer(t, fixture.WithoutClientInfo)
		s.WaitForJobs(s.Client, names)
		time.Sleep(10 * time.Second)
		s.setOpTime(8 * time.Millisecond)
		time.Sleep(30 * time.Second)
		if got, want := s.received().ops, 6*names; got > want {
			t.Errorf("got %d operations in 30 s, want at most %d", got, want)
		}
	})
}

// The same holds for observers.
func TestIdleObserversSendASlowServerNoMoreThanAFastOne(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const names = 750
		s := newSlowServer(t, fixture.WithoutClientInfo)
		for i := range names {
			locktest.Observe(t, s.Client.RLock(fixture.JobName(i)))
		}
		time.Sleep(10 * time.Second)
		s.setOpTime(8 * time.Millisecond)
		time.Sleep(30 * time.Second)
		if got, want := s.received().ops, 6*names; got > want || got < names {
			t.Errorf("got %d operations in 30 s, want %d to %d", got, names, want)
		}
	})
}

// Three of a waiter's periodic checks of its queue entry get no reply. It repeats the
// check and never tries to acquire. An attempt would add to the load, because it costs
// more and takes priority over other background work.
func TestACheckThatTimesOutCausesNoAttempt(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, fixture.WithoutClientInfo)
		z.WaitForJobs(z.Client, 1)
		time.Sleep(time.Second)
		var checks, attempts atomic.Int64
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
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

// A distant client has 900 waiters for locks that stay busy, and one in a queue whose
// lock is being passed on. The periodic checks of the 900 take longer than an entry in
// such a moving queue lasts. That waiter must still keep its entry, and acquire on its
// turn within one round trip of 300 ms.
func TestIdleChecksDoNotDelayThoseOfAMovingQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const names = 900
		z := fixture.New(t)
		firstChecks := time.Now().Add(2 * advisory.RestInterval)
		far := z.DistantClient(300 * time.Millisecond)
		z.WaitForJobs(far, names)
		h := z.MustLock(z.Other)
		var ahead []*fixture.Waiter
		for range 6 {
			ahead = append(ahead, z.Enqueue(z.Context(), z.DirectClient().RLock("orders").Lock))
		}
		last := z.Enqueue(z.Context(), far.RLock("orders").Lock)
		time.Sleep(time.Until(firstChecks.Add(-800 * time.Millisecond)))
		z.MustUnlock(h)
		for _, w := range ahead {
			time.Sleep(400 * time.Millisecond)
			z.AwaitAndUnlock(0, w)
		}
		z.AcquiresWithin(310*time.Millisecond, time.Now(), last)
	})
}
