package ratelimiter

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func updating(c *holdfast.Client, rate int, interval time.Duration) *holdfast.RateLimiter {
	return c.RateLimiter(name, rate, interval, holdfast.WithRateUpdate())
}

func wantRate(z *fixture.Env, rate int, interval time.Duration) {
	z.Helper()
	if r, i, err := z.Client.RateLimiter(name, 1, time.Hour).Rate(z.Ctx()); r != rate || i != interval || err != nil {
		z.Errorf("Rate: got %d per %v, %v, want %d per %v", r, i, err, rate, interval)
	}
}

func TestANewRateTakesEffectAndKeepsEarlierGrants(t *testing.T) {
	for limiterType := range 2 {
		t.Run(fmt.Sprint("type ", limiterType), func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				z.Exec("HSET", name, "rate", 3, "interval", 60_000, "type", limiterType)
				var log fixture.Log
				c := z.DirectClient(holdfast.WithLogger(log.Logger()))
				mustAcquire(z, c.RateLimiter(name, 3, time.Minute), 3)
				higher := updating(c, 100, time.Minute)
				wantAvailable(z, higher, 0) // a query changes nothing
				z.WantError("TryAcquire above the old rate", higher.TryAcquire(z.Ctx(), 7, 0), nil)
				wantAvailable(z, higher, 90)

				wantRetryAfter(z, updating(c, 10, time.Minute).TryAcquire(z.Ctx(), 1, 0), time.Minute)
				wantRate(z, 10, time.Minute)
				wantRetryAfter(z, updating(c, 10, time.Hour).TryAcquire(z.Ctx(), 1, 0), time.Hour)
				wantRate(z, 10, time.Hour)
				if got := log.Text(z); got != "" {
					z.Errorf("got the log %s, want none", got)
				}
			})
		})
	}
}

func TestANewRateDoesNotWaitForCallersWithTheOldOne(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		old, began := updating(z.Client, 1, time.Hour), time.Now()
		mustAcquire(z, old, 1)
		waiter := start(z.Context(), old, 1)
		z.WantError("TryAcquire", updating(z.Client, 5, time.Hour).TryAcquire(z.Ctx(), 3, 0), nil)
		waiter.wantGrantAt(z, began, time.Millisecond)
	})
}

func TestANewRateAppliesToACallerThatArrivesDuringAnAttemptWithTheOldOne(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DistantClient(10 * time.Millisecond)
		mustAcquire(z, updating(c, 1, time.Hour), 1)
		began := time.Now()
		start(z.Context(), updating(c, 1, time.Hour), 1)
		z.WantError("TryAcquire", updating(c, 5, time.Hour).TryAcquire(z.Ctx(), 3, 0), nil)
		z.WantWithin(50*time.Millisecond, "TryAcquire", began)
	})
}

func TestCallersThatAlternateBetweenRatesAllGetTheirRefusal(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DistantClient(5 * time.Millisecond)
		mustAcquire(z, updating(c, 2, time.Hour), 2)
		var callers sync.WaitGroup
		for i := range 2000 {
			callers.Go(func() {
				began := time.Now()
				z.WantError("TryAcquire", updating(c, 1+i%2, time.Hour).TryAcquire(z.Context(), 1, 0), holdfast.ErrNotAcquired)
				z.WantWithin(50*time.Millisecond, "TryAcquire", began)
			})
			time.Sleep(time.Millisecond)
		}
		callers.Wait()
	})
}

// Another process has just changed the interval, and stored a rate below the request.
func TestARequestWithinItsOwnRateIsGrantedImmediately(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := updating(z.Client, 60, time.Minute)
		mustAcquire(z, l, 1)
		mustAcquire(z, updating(z.DirectClient(), 10, time.Second), 1)
		z.WantError("TryAcquire", l.TryAcquire(z.Ctx(), 50, 0), nil)
	})
}

func TestRateUpdateCostsNothingWhileTheRatesAgree(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		plain := z.Client.RateLimiter(name, 100, time.Hour)
		mustAcquire(z, plain, 1)
		commands := func(l *holdfast.RateLimiter) int {
			monitor := z.Server.Monitor(z.T)
			mustAcquire(z, l, 1)
			return len(monitor())
		}
		if got, want := commands(updating(z.Client, 100, time.Hour)), commands(plain); got != want || want == 0 {
			z.Errorf("got %d commands, want %d as without the option", got, want)
		}
	})
}

// Both versions run for a while, with callers that wait and callers that do not. Then the old
// one stops.
func TestARollingDeploymentStaysWithinTheLargerRate(t *testing.T) {
	type quota struct {
		rate     int
		interval time.Duration
	}
	const overlap, window = 12 * time.Second, 4 * time.Second
	const runaway = 1000 // permits; a limiter that never refuses would make the test time out
	for _, c := range []struct {
		old, next quota
		limit     int // in any window
	}{
		{quota{5, time.Second}, quota{20, time.Second}, 80},
		{quota{20, time.Second}, quota{5, time.Second}, 80},
		// A change of the interval adds one burst of the longer one.
		{quota{20, 4 * time.Second}, quota{2, 200 * time.Millisecond}, 40 + 20},
		{quota{1, 200 * time.Millisecond}, quota{40, 4 * time.Second}, 40 + 20},
	} {
		t.Run(fmt.Sprint(c.old, c.next), func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				load := newLoad(z)
				var total atomic.Int32
				for i, q := range []quota{c.old, c.next} {
					l := updating(z.DirectClient(), q.rate, q.interval)
					for _, wait := range []time.Duration{0, 300 * time.Millisecond} {
						load.run("", 1, func(ctx context.Context) (granted int) {
							if time.Sleep(97 * time.Millisecond); i == 0 && time.Since(load.began) > overlap {
								return 0
							}
							for total.Load() < runaway && l.TryAcquire(ctx, 1, wait) == nil &&
								(i == 1 || time.Since(load.began) < overlap) {
								load.record("", 1)
								total.Add(1)
							}
							return 0
						})
					}
				}
				time.Sleep(overlap + window + time.Second)
				load.stop()
				wantRate(z, c.next.rate, c.next.interval)
				load.wantLimit(c.limit, window-slack)
				if c.old.interval == c.next.interval {
					load.wantLimit(max(c.old.rate, c.next.rate), c.old.interval-slack)
				}
				larger := max(c.old.rate*int(overlap/c.old.interval), c.next.rate*int(overlap/c.next.interval))
				if got := load.permits("", 0, overlap); got > larger+max(c.old.rate, c.next.rate) || got < larger/3 {
					z.Errorf("got %d permits while both versions ran, want up to about %d", got, larger)
				}
			})
		})
	}
}

// A rate of 60 per day was deployed by mistake.
func TestARollbackDoesNotWaitForALongInterval(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		intended := updating(z.Client, 60, time.Minute)
		mustAcquire(z, intended, 1)
		mustAcquire(z, updating(z.Client, 60, 24*time.Hour), 59)
		z.WantError("TryAcquire", intended.TryAcquire(z.Ctx(), 1, 0), holdfast.ErrNotAcquired)
		time.Sleep(time.Minute + slack)
		z.WantError("TryAcquire after a minute", intended.TryAcquire(z.Ctx(), 60, 0), nil)
	})
}
