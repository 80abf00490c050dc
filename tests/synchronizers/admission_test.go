package synchronizers

import (
	"context"
	"errors"
	"fmt"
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

// This file tests how a client admits its waiting callers when permits are free: many at
// a time, and not one per round trip.

const (
	// distantRoundTrip is the round trip of a distant client.
	distantRoundTrip = 10 * time.Millisecond
	// fewRoundTrips includes the handshakes of the connections that a burst opens.
	fewRoundTrips = 10 * distantRoundTrip
)

// distantSemaphore returns the semaphore of a distant client that has already connected.
func distantSemaphore(z *fixture.Semaphores) fixture.Pool {
	s := z.Make(z.DistantClient(distantRoundTrip))
	if _, _, err := s.Permits(z.Ctx()); err != nil {
		z.Fatal(err)
	}
	time.Sleep(time.Second)
	return s
}

// startMany starts n calls for one permit each.
func startMany(z *fixture.Semaphores, s fixture.Pool, n int) (waiters []*fixture.Waiter) {
	for range n {
		waiters = append(waiters, startAcquire(z, s, 1))
	}
	return waiters
}

// wantAcquired checks that all waiters acquire at most d after start.
func wantAcquired(z *fixture.Env, d time.Duration, start time.Time, waiters []*fixture.Waiter) {
	z.Helper()
	for _, w := range waiters {
		z.Await(fixture.Timeout, "the waiter acquires", w.Done)
		if got := w.At.Sub(start); w.Err != nil || got > d {
			z.Fatalf("got %v after %v, want a hold within %v", w.Err, got, d)
		}
	}
}

// 1000 concurrent calls of one distant client all acquire within ten round trips.
func TestABurstOnAFreeSemaphoreTakesAFewRoundTrips(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		setPermits(z, 2000)
		s := distantSemaphore(z)
		wantAcquired(z.Env, fewRoundTrips, time.Now(), startMany(z, s, 1000))
	})
}

// One release frees 1000 permits for 1000 waiters of two distant clients. All acquire
// within ten round trips, even if the advisory queue is unusable.
func TestWaitersAreAdmittedTogetherWhenPermitsComeBack(t *testing.T) {
	for _, queue := range []string{"with a queue", "without a queue"} {
		t.Run(queue, func(t *testing.T) {
			fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
				if queue == "without a queue" {
					z.Exec("SET", keys.AdvisoryQueue("orders"), "another type")
				}
				setPermits(z, 1000)
				h := z.MustAcquireN(z.Other, 1000)
				waiters := append(startMany(z, distantSemaphore(z), 500), startMany(z, distantSemaphore(z), 500)...)
				time.Sleep(time.Second)
				start := time.Now()
				z.MustUnlock(h)
				wantAcquired(z.Env, fewRoundTrips, start, waiters)
			})
		})
	}
}

// Ten permits become free for 100 waiters. The first ten acquire them, and the others,
// except for the new head, make no attempt.
func TestOnlyTheCallersThatFitAreAdmitted(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		setPermits(z, 10)
		h := z.MustAcquireN(z.Other, 10)
		var waiters []*fixture.Waiter
		for range 100 {
			waiters = append(waiters, startMany(z, z.Mine, 1)...)
			time.Sleep(time.Millisecond)
		}
		var attempts atomic.Int64
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			for _, arg := range c.Args {
				if arg == z.Verb+"acquire" {
					attempts.Add(1)
				}
			}
			return faultproxy.Pass
		})
		start := time.Now()
		z.MustUnlock(h)
		wantAcquired(z.Env, 10*redistest.RoundTrip, start, waiters[:10])
		time.Sleep(100 * time.Millisecond)
		if got := attempts.Load(); got > 12 {
			z.Errorf("got %d attempts, want one for each of 10 permits, and the next head's", got)
		}
	})
}

// One client has the first and the last waiters, and another client's large request is
// between them. The last waiters do not take the permits that the large request needs.
// All three groups acquire in their order of arrival.
func TestAdmissionLeavesThePermitsOfEarlierWaiters(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		setPermits(z, 100)
		h := z.MustAcquireN(z.Other, 100)
		s := distantSemaphore(z)
		earlier := startMany(z, s, 50)
		time.Sleep(time.Second)
		large := z.Enqueue(z.Context(), fixture.AcquirePermits(z.Mine.Acquire, 100))
		later := startMany(z, s, 50)
		time.Sleep(time.Second)

		start := time.Now()
		z.MustUnlock(h)
		wantAcquired(z.Env, fewRoundTrips, start, earlier)
		time.Sleep(time.Second)
		for _, w := range earlier {
			z.MustUnlock(w.Hold)
		}
		z.AwaitAndUnlock(0, large)
		wantAcquired(z.Env, fewRoundTrips, time.Now(), later)
	})
}

// A semaphore limits a burst of 1000 requests to 200 at a time, as an HTTP middleware
// would. Every request gets a permit within its wait of one second.
func TestMiddlewareRejectsNoRequestWhilePermitsAreFree(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		const permits = 200
		setPermits(z, permits)
		s := distantSemaphore(z)
		var inside atomic.Int64
		var requests sync.WaitGroup
		for range 1000 {
			requests.Go(func() {
				err := s.Do(z.Context(), 1, func(context.Context) error {
					defer inside.Add(-1)
					if n := inside.Add(1); n > permits {
						return fmt.Errorf("got %d concurrent requests, want at most 200", n)
					}
					time.Sleep(50 * time.Millisecond)
					return nil
				}, holdfast.WithWait(time.Second))
				z.WantError("Do", err, nil)
			})
		}
		requests.Wait()
	})
}

// Overlapping calls on a free semaphore or read lock have a wait of 1.5 round trips. They
// succeed only if none of them waits for another call's round trip.
func TestShortWaitsOnAFreeLockSucceed(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*holdfast.Client) fixture.AcquireFunc{
		"semaphore": func(c *holdfast.Client) fixture.AcquireFunc {
			return fixture.AcquirePermits(c.Semaphore("orders", holdfast.WithInitialPermits(1000)).Acquire, 1)
		},
		"read lock": func(c *holdfast.Client) fixture.AcquireFunc { return c.ReadWriteLock("orders").ReadLock().Lock },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			acquire := open(z.DistantClient(distantRoundTrip))
			for _, wait := range []time.Duration{time.Second, distantRoundTrip * 3 / 2} { // the first round opens connections
				var waiters []*fixture.Waiter
				for range 20 {
					waiters = append(waiters, z.StartAcquire(acquire, holdfast.WithWait(wait)))
					time.Sleep(distantRoundTrip * 3 / 10)
				}
				wantAcquired(z, time.Second, time.Now(), waiters)
			}
		})
	}
}

// A call whose wait ends before its reply arrives reports the missing reply, not a busy
// semaphore. The calls between them, which have longer waits, acquire.
func TestNoCallReturnsErrNotAcquiredWhilePermitsAreFree(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		setPermits(z, 1000)
		s := distantSemaphore(z)
		var waiters []*fixture.Waiter
		for i := range 40 { // every other call gives up before its reply
			waiters = append(waiters, z.StartAcquire(fixture.AcquirePermits(s.Acquire, 1), holdfast.WithWait(distantRoundTrip/2+time.Duration(i%2)*time.Second)))
			time.Sleep(distantRoundTrip / 4)
		}
		for i, w := range waiters {
			if <-w.Done; errors.Is(w.Err, holdfast.ErrNotAcquired) || i%2 == 1 && w.Err != nil {
				z.Errorf("call %d: got %v, want a permit or a missing reply", i, w.Err)
			}
		}
	})
}

// stream starts a call every 4 ms for d. Each call unlocks as soon as it has acquired.
// The result is the fraction of the calls that succeeded.
func stream(z *fixture.Env, acquire fixture.AcquireFunc, wait, d time.Duration) (succeeded float64) {
	var calls sync.WaitGroup
	var acquired, all atomic.Int64
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(4 * time.Millisecond) {
		calls.Go(func() {
			all.Add(1)
			if h, err := acquire(z.Context(), holdfast.WithWait(wait)); err == nil {
				acquired.Add(1)
				z.WantError("Unlock", h.Unlock(z.Context()), nil)
			}
		})
	}
	calls.Wait()
	return float64(acquired.Load()) / float64(all.Load())
}

// During a long hold, a backlog forms whose first caller is always about to time out.
// After the release, calls must succeed again instead of all timing out in turn. At least
// 70% of all calls acquire.
func TestAStreamOfLimitedWaitsRecoversFromALongHold(t *testing.T) {
	t.Parallel()
	permits := holdfast.WithInitialPermits(200)
	for name, open := range map[string]func(c *holdfast.Client) (all, one fixture.AcquireFunc){
		"semaphore": func(c *holdfast.Client) (_, _ fixture.AcquireFunc) {
			s := c.Semaphore("orders", permits)
			return fixture.AcquirePermits(s.Acquire, 200), fixture.AcquirePermits(s.Acquire, 1)
		},
		"read lock": func(c *holdfast.Client) (_, _ fixture.AcquireFunc) {
			return c.ReadWriteLock("orders").WriteLock().Lock, c.ReadWriteLock("orders").ReadLock().Lock
		},
		"plain lock": func(c *holdfast.Client) (_, _ fixture.AcquireFunc) {
			return c.RLock("orders").Lock, c.RLock("orders").Lock
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			all, _ := open(z.Client)
			_, one := open(z.DistantClient(distantRoundTrip))
			h := z.MustAcquire(all)
			time.AfterFunc(500*time.Millisecond, func() { z.WantError("Unlock", h.Unlock(z.Context()), nil) })
			// A fifth of the calls give up before the release.
			if got := stream(z, one, 200*time.Millisecond, 1500*time.Millisecond); got < 0.7 {
				t.Errorf("successful calls: got %.0f%%, want at least 70%%", 100*got)
			}
		})
	}
}

// In a stream of calls with waits of under two round trips, one call times out during its
// attempt. At least 90% of the calls still succeed, so no backlog has formed behind it.
func TestACallerThatGivesUpDoesNotMakeOthersWait(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		setPermits(z, 200)
		acquire := fixture.AcquirePermits(distantSemaphore(z).Acquire, 1)
		stream(z.Env, acquire, time.Second, 200*time.Millisecond) // opens connections
		time.AfterFunc(50*time.Millisecond, func() { z.StartAcquire(acquire, holdfast.WithWait(time.Millisecond)) })
		if got := stream(z.Env, acquire, distantRoundTrip*19/10, 200*time.Millisecond); got < 0.9 {
			z.Errorf("successful calls: got %.0f%%, want at least 90%%", 100*got)
		}
	})
}

// The replies to the admitted callers are lost for 5 s, so each may hold a permit without
// knowing it. Afterwards all 20 permits have known holders, and all 40 callers get one.
func TestAdmittedCallersWithLostRepliesLeakNoPermit(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		setPermits(z, 20)
		h := z.MustAcquireN(z.Other, 20)
		waiters := startMany(z, z.Mine, 40)
		time.Sleep(time.Second)
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs(z.Verb+"acquire") && !c.Runs("advisory.queue") {
				return faultproxy.DropReply
			}
			return faultproxy.Pass
		})
		z.MustUnlock(h)
		time.Sleep(5 * time.Second)
		z.Proxy.Decide(nil)
		time.Sleep(5 * time.Second)

		var holders, rest []*fixture.Waiter
		for _, w := range waiters {
			select {
			case <-w.Done:
				holders = append(holders, w)
			default:
				rest = append(rest, w)
			}
		}
		if len(holders) != 20 {
			z.Fatalf("got %d holders, want 20", len(holders))
		}
		for _, w := range append(holders, rest...) {
			z.AwaitAndUnlock(time.Second, w)
		}
		awaitAllFree(z, time.Second, 20)
	})
}

// One lock's advisory queue is a key of the wrong type, so the clients suspend their use
// of it. They still use the queue of another lock, and acquire that lock in order.
func TestAQueueFailureAffectsOnlyItsLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SET", keys.AdvisoryQueue("legacy"), "another type")
		z.MustLock(z.DirectClient().RLock("legacy"))
		h := z.MustLock(z.Other)
		clients := []*holdfast.Client{z.DirectClient(), z.DirectClient(), z.DirectClient()}
		for _, c := range clients {
			z.StartAcquire(c.RLock("legacy").Lock)
		}
		time.Sleep(17 * time.Second) // the latest suspension lasts for several more seconds
		var waiters []*fixture.Waiter
		for _, c := range clients {
			waiters = append(waiters, z.StartAcquire(c.RLock("orders").Lock))
			time.Sleep(10 * time.Millisecond)
		}
		if got := z.QueueLength(); got != len(clients) {
			t.Errorf("got %d entries, want %d", got, len(clients))
		}
		z.MustUnlock(h)
		for _, w := range waiters {
			z.AwaitAndUnlock(0, w)
		}
	})
}

// A caller waits for a semaphore that does not exist. It acquires within 10 ms once
// another client's acquire creates the semaphore with WithInitialPermits.
func TestCreatingASemaphoreWakesItsWaiters(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		w := z.Enqueue(z.Ctx(), fixture.AcquirePermits(z.Mine.Acquire, 1))
		time.Sleep(time.Second)
		start := time.Now()
		z.MustAcquireN(z.Make(z.DirectClient(), fixture.TwoPermits), 1, holdfast.WithWait(0))
		z.AcquiresWithin(10*time.Millisecond, start, w)
	})
}
