package tests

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
)

const (
	// farTrip is the round trip of a distant client.
	farTrip = 10 * time.Millisecond
	// fewTrips includes the handshakes of the connections that a burst opens.
	fewTrips = 10 * farTrip
)

// farPool returns the semaphore of a distant client that has already connected.
func (z *sem) farPool() pool {
	s := z.make(z.far(farTrip))
	if _, _, err := s.Permits(z.ctx()); err != nil {
		z.Fatal(err)
	}
	time.Sleep(time.Second)
	return s
}

// setPermits creates the semaphore.
func (z *sem) setPermits(n int) {
	z.Helper()
	if _, err := z.other.TrySetPermits(z.ctx(), n); err != nil {
		z.Fatal(err)
	}
}

// startMany starts n calls for one permit each.
func (z *sem) startMany(s pool, n int) (waiters []*waiter) {
	for range n {
		waiters = append(waiters, z.start(permitsOf(s.Acquire, 1)))
	}
	return waiters
}

// wantAcquired checks that all waiters acquire at most d after start.
func (z *hazard) wantAcquired(d time.Duration, start time.Time, waiters []*waiter) {
	z.Helper()
	for _, w := range waiters {
		z.waitFor(patience, "the waiter acquires", w.done)
		if got := w.at.Sub(start); w.err != nil || got > d {
			z.Fatalf("got %v after %v, want a hold within %v", w.err, got, d)
		}
	}
}

func TestABurstOnAFreeSemaphoreTakesAFewRoundTrips(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.setPermits(2000)
		s := z.farPool()
		z.wantAcquired(fewTrips, time.Now(), z.startMany(s, 1000))
	})
}

func TestWaitersAreAdmittedTogetherWhenPermitsComeBack(t *testing.T) {
	for _, queue := range []string{"with a queue", "without a queue"} {
		t.Run(queue, func(t *testing.T) {
			onEachSemaphore(t, 0, func(z *sem) {
				if queue == "without a queue" {
					z.redis("SET", keys.AdvisoryQueue("orders"), "another type")
				}
				z.setPermits(1000)
				h := z.take(z.other, 1000)
				waiters := append(z.startMany(z.farPool(), 500), z.startMany(z.farPool(), 500)...)
				time.Sleep(time.Second)
				start := time.Now()
				z.mustUnlock(h)
				z.wantAcquired(fewTrips, start, waiters)
			})
		})
	}
}

// Callers for whom there is no permit stay asleep, and keep their order.
func TestOnlyTheCallersThatFitAreAdmitted(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.setPermits(10)
		h := z.take(z.other, 10)
		var waiters []*waiter
		for range 100 {
			waiters = append(waiters, z.startMany(z.mine, 1)...)
			time.Sleep(time.Millisecond)
		}
		var attempts atomic.Int64
		z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			for _, arg := range c.Args {
				if arg == z.verb+"acquire" {
					attempts.Add(1)
				}
			}
			return faultproxy.Pass
		})
		start := time.Now()
		z.mustUnlock(h)
		z.wantAcquired(10*redistest.RoundTrip, start, waiters[:10])
		time.Sleep(100 * time.Millisecond)
		if got := attempts.Load(); got > 12 {
			z.Errorf("got %d attempts, want one for each of 10 permits, and the next head's", got)
		}
	})
}

// One client has the first and last waiters, and another one a large request between them.
func TestAdmissionLeavesThePermitsOfEarlierWaiters(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.setPermits(100)
		h := z.take(z.other, 100)
		s := z.farPool()
		earlier := z.startMany(s, 50)
		time.Sleep(time.Second)
		large := z.enqueue(z.Context(), permitsOf(z.mine.Acquire, 100))
		later := z.startMany(s, 50)
		time.Sleep(time.Second)

		start := time.Now()
		z.mustUnlock(h)
		z.wantAcquired(fewTrips, start, earlier)
		time.Sleep(time.Second)
		for _, w := range earlier {
			z.mustUnlock(w.hold)
		}
		z.gets(0, large)
		z.wantAcquired(fewTrips, time.Now(), later)
	})
}

func TestMiddlewareRejectsNoRequestWhilePermitsAreFree(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		const permits = 200
		z.setPermits(permits)
		s := z.farPool()
		var inside atomic.Int64
		var requests sync.WaitGroup
		for range 1000 {
			requests.Go(func() {
				err := s.Do(z.Context(), 1, func(context.Context) error {
					defer inside.Add(-1)
					if n := inside.Add(1); n > permits {
						return fmt.Errorf("%d requests are inside", n)
					}
					time.Sleep(50 * time.Millisecond)
					return nil
				}, holdfast.WithWait(time.Second))
				z.want("Do", err, nil)
			})
		}
		requests.Wait()
	})
}

// The calls overlap, and none has time to wait for another one's round trip.
func TestShortWaitsOnAFreeLockSucceed(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*holdfast.Client) acquireFunc{
		"semaphore": func(c *holdfast.Client) acquireFunc {
			return permitsOf(c.Semaphore("orders", holdfast.WithInitialPermits(1000)).Acquire, 1)
		},
		"read lock": func(c *holdfast.Client) acquireFunc { return c.ReadWriteLock("orders").ReadLock().Lock },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newHazard(t)
			acquire := open(z.far(farTrip))
			for _, wait := range []time.Duration{time.Second, farTrip * 3 / 2} { // the first round opens connections
				var waiters []*waiter
				for range 20 {
					waiters = append(waiters, z.start(acquire, holdfast.WithWait(wait)))
					time.Sleep(farTrip * 3 / 10)
				}
				z.wantAcquired(time.Second, time.Now(), waiters)
			}
		})
	}
}

func TestACallIsNotBusyWhilePermitsAreFree(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.setPermits(1000)
		s := z.farPool()
		var waiters []*waiter
		for i := range 40 { // every other call gives up before its reply
			waiters = append(waiters, z.start(permitsOf(s.Acquire, 1), holdfast.WithWait(farTrip/2+time.Duration(i%2)*time.Second)))
			time.Sleep(farTrip / 4)
		}
		for i, w := range waiters {
			if <-w.done; errors.Is(w.err, holdfast.ErrNotAcquired) || i%2 == 1 && w.err != nil {
				z.Errorf("call %d: got %v, want a permit or a missing reply", i, w.err)
			}
		}
	})
}

// stream starts a call every 4 ms for d, which unlocks as soon as it has acquired. It waits
// for the calls and returns the fraction that succeeded.
func (z *hazard) stream(acquire acquireFunc, wait, d time.Duration) (succeeded float64) {
	var calls sync.WaitGroup
	var acquired, all atomic.Int64
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(4 * time.Millisecond) {
		calls.Go(func() {
			all.Add(1)
			if h, err := acquire(z.Context(), holdfast.WithWait(wait)); err == nil {
				acquired.Add(1)
				z.want("Unlock", h.Unlock(z.Context()), nil)
			}
		})
	}
	calls.Wait()
	return float64(acquired.Load()) / float64(all.Load())
}

// During the hold, a backlog forms whose first caller is always about to give up.
func TestAStreamOfLimitedWaitsRecoversFromALongHold(t *testing.T) {
	t.Parallel()
	permits := holdfast.WithInitialPermits(200)
	for name, open := range map[string]func(c *holdfast.Client) (all, one acquireFunc){
		"semaphore": func(c *holdfast.Client) (_, _ acquireFunc) {
			s := c.Semaphore("orders", permits)
			return permitsOf(s.Acquire, 200), permitsOf(s.Acquire, 1)
		},
		"read lock": func(c *holdfast.Client) (_, _ acquireFunc) {
			return c.ReadWriteLock("orders").WriteLock().Lock, c.ReadWriteLock("orders").ReadLock().Lock
		},
		"plain lock": func(c *holdfast.Client) (_, _ acquireFunc) { return c.RLock("orders").Lock, c.RLock("orders").Lock },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newHazard(t)
			all, _ := open(z.client)
			_, one := open(z.far(farTrip))
			h := z.mustAcquire(all)
			time.AfterFunc(500*time.Millisecond, func() { z.want("Unlock", h.Unlock(z.Context()), nil) })
			// A fifth of the calls give up before the release.
			if got := z.stream(one, 200*time.Millisecond, 1500*time.Millisecond); got < 0.7 {
				t.Errorf("got %.0f%% of the calls through, want at least 70%%", 100*got)
			}
		})
	}
}

func TestACallerThatGivesUpDoesNotMakeOthersWait(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.setPermits(200)
		acquire := permitsOf(z.farPool().Acquire, 1)
		z.stream(acquire, time.Second, 200*time.Millisecond) // opens connections
		time.AfterFunc(50*time.Millisecond, func() { z.start(acquire, holdfast.WithWait(time.Millisecond)) })
		if got := z.stream(acquire, farTrip*19/10, 200*time.Millisecond); got < 0.9 {
			z.Errorf("got %.0f%% of the calls through, want at least 90%%", 100*got)
		}
	})
}

// The replies to the admitted callers are lost, so each may hold a permit without knowing it.
func TestHazardRepliesToAdmittedCallersAreLost(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.setPermits(20)
		h := z.take(z.other, 20)
		waiters := z.startMany(z.mine, 40)
		time.Sleep(time.Second)
		z.proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if c.Runs(z.verb+"acquire") && !c.Runs("advisory.queue") {
				return faultproxy.DropReply
			}
			return faultproxy.Pass
		})
		z.mustUnlock(h)
		time.Sleep(5 * time.Second)
		z.proxy.Decide(nil)
		time.Sleep(5 * time.Second)

		var holders, rest []*waiter
		for _, w := range waiters {
			select {
			case <-w.done:
				holders = append(holders, w)
			default:
				rest = append(rest, w)
			}
		}
		if len(holders) != 20 {
			z.Fatalf("got %d holders, want 20", len(holders))
		}
		for _, w := range append(holders, rest...) {
			z.gets(time.Second, w)
		}
		z.wantFree(time.Second, 20)
	})
}

func TestAQueueFailureAffectsOnlyItsLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		z.redis("SET", keys.AdvisoryQueue("legacy"), "another type")
		z.mustLock(z.direct().RLock("legacy"))
		h := z.mustLock(z.other)
		clients := []*holdfast.Client{z.direct(), z.direct(), z.direct()}
		for _, c := range clients {
			z.start(c.RLock("legacy").Lock)
		}
		time.Sleep(17 * time.Second) // the latest suspension lasts for several more seconds
		var waiters []*waiter
		for _, c := range clients {
			waiters = append(waiters, z.start(c.RLock("orders").Lock))
			time.Sleep(10 * time.Millisecond)
		}
		if got := z.queueLength(); got != len(clients) {
			t.Errorf("got %d entries, want %d", got, len(clients))
		}
		z.mustUnlock(h)
		for _, w := range waiters {
			z.gets(0, w)
		}
	})
}

func TestCreatingASemaphoreWakesItsWaiters(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		w := z.enqueue(z.ctx(), permitsOf(z.mine.Acquire, 1))
		time.Sleep(time.Second)
		start := time.Now()
		z.take(z.make(z.direct(), twoPermits), 1, holdfast.WithWait(0))
		z.acquiresWithin(10*time.Millisecond, start, w)
	})
}
