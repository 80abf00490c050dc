package ratelimiter

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestPermitsReturnOneIntervalAfterTheirGrant(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 5, time.Minute), time.Now()
		wantAvailable(z, l, 5)
		z.WantNoKeys("*orders*")
		mustAcquire(z, l, 2)
		time.Sleep(20 * time.Second)
		mustAcquire(z, l, 3)
		wantAvailable(z, l, 0)
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 2, 0), 40*time.Second)
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 3, 0), time.Minute)
		start(z.Context(), l, 1).wantGrantAt(z, began, time.Minute)
		wantAvailable(z, l, 1)
	})
}

// With times in whole milliseconds, the second grant could follow after 0.4 ms.
func TestRoundingDoesNotShortenTheInterval(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, load := z.Client.RateLimiter(name, 1, 1500*time.Microsecond), newLoad(z)
		load.run("", 1, func(ctx context.Context) int {
			time.Sleep(70 * time.Microsecond)
			if l.TryAcquire(ctx, 1, 0) != nil {
				return 0
			}
			return 1
		})
		time.Sleep(50 * time.Millisecond)
		load.stop()
		load.wantLimit(1, 2*time.Millisecond)
		if len(load.grants) < 20 {
			z.Errorf("got %d grants, want at least 20", len(load.grants))
		}
	})
}

func TestACallThatCannotMeetItsDeadlineFailsImmediately(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 2, time.Minute), time.Now()
		mustAcquire(z, l, 1)
		time.Sleep(30 * time.Second)
		mustAcquire(z, l, 1)

		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 1, 29*time.Second), 30*time.Second)
		first := start(z.Context(), l, 1)
		time.Sleep(time.Millisecond)
		requests := z.CommandCount("evalsha")
		ctx, cancel := context.WithTimeout(z.Context(), 59*time.Second)
		defer cancel()
		wantRetryAfter(z, l.Acquire(ctx, 1), time.Minute) // it is second in line
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 1, 0), time.Minute)
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 2, time.Minute), 90*time.Second)
		if n := z.CommandCount("evalsha") - requests; n != 0 || time.Since(began) > 31*time.Second {
			z.Errorf("got %d requests and refusals after %v, want none and 30s", n, time.Since(began))
		}

		z.WantError("TryAcquire with just enough time", l.TryAcquire(z.Context(), 1, time.Minute), nil)
		wantAbout(z, "time of the second grant", time.Since(began), 90*time.Second)
		first.wantGrantAt(z, began, time.Minute)
	})
}

// The callers beyond the first batch arrive before there is a forecast.
func TestABurstIsRefusedImmediatelyBeyondWhatItsDeadlineAllows(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 300, time.Minute), time.Now()
		results := make(chan string)
		for range 1000 {
			go func() {
				err := l.TryAcquire(z.Context(), 1, 90*time.Second)
				results <- fmt.Sprint(err == nil, errors.Is(err, holdfast.ErrNotAcquired), time.Since(began).Round(time.Second))
			}()
		}
		got := map[string]int{}
		for range 1000 {
			got[<-results]++
		}
		if want := "map[false true 0s:400 true false 0s:300 true false 1m0s:300]"; fmt.Sprint(got) != want {
			z.Errorf("granted, refused and time: got %v, want %s", got, want)
		}
	})
}

func TestAWaiterIsRefusedOnceItsTurnSlipsPastItsDeadline(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 1, 10*time.Second), time.Now()
		mustAcquire(z, l, 1)
		ctx, cancel := context.WithTimeout(z.Context(), 20*time.Second)
		defer cancel()
		c := start(ctx, l, 1)
		z.WantError("SetRate", z.DirectClient().RateLimiter(name, 1, time.Second).SetRate(z.Ctx(), 1, time.Minute), nil)
		<-c.done
		wantRetryAfter(z, c.err, 55*time.Second)
		wantAbout(z, "time of the refusal", c.at.Sub(began), 5*time.Second)
	})
}

func TestCallersAreServedInOrder(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 4, time.Minute), time.Now()
		mustAcquire(z, l, 3)
		large, small := start(z.Context(), l, 4), start(z.Context(), z.Client.RateLimiter(name, 4, time.Minute), 1)
		large.wantGrantAt(z, began, time.Minute)
		if <-small.done; small.err != nil || small.at.Sub(began) < 2*time.Minute {
			z.Errorf("got %v after %v, want a grant after the large request's has expired", small.err, small.at.Sub(began))
		}
	})
}

func TestACanceledCallerMakesWayForOthers(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.Client.RateLimiter(name, 4, time.Minute)
		other := z.DirectClient().RateLimiter(name, 4, time.Minute)
		mustAcquire(z, l, 2)
		for _, next := range []*holdfast.RateLimiter{l, other} {
			ctx, cancel := context.WithCancel(z.Context())
			large := start(ctx, l, 4)
			err := next.TryAcquire(z.Ctx(), 1, 0)
			z.WantError("TryAcquire behind a waiter", err, holdfast.ErrNotAcquired)
			var small *call
			if next == l {
				wantRetryAfter(z, err, 2*time.Minute)
				small = start(z.Context(), l, 1)
			}
			canceled := time.Now()
			cancel()
			<-large.done
			fixture.WantOutcome(z, "Acquire", large.err, fixture.Outcome{Canceled: true})
			if small == nil {
				time.Sleep(time.Millisecond) // the claim is given up in the background
				small = start(z.Context(), other, 1)
			}
			small.wantGrantAt(z, canceled, 0)
		}
	})
}

func TestAnOldForecastRefusesNobodyAfterTheClientsAheadHaveLeft(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		open := func(c *holdfast.Client) *holdfast.RateLimiter { return c.RateLimiter(name, 1, 200*time.Millisecond) }
		ctx, cancel := context.WithCancel(z.Context())
		mustAcquire(z, open(z.Client), 1)
		for _, c := range z.Clients(10) {
			start(ctx, open(c), 1)
		}
		start(z.Context(), open(z.Client), 1)
		cancel()
		time.Sleep(300 * time.Millisecond)
		z.WantError("TryAcquire", open(z.Client).TryAcquire(z.Ctx(), 1, time.Second), nil)
	})
}

func TestACallThatIsRefusedClaimsNothing(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.Client.RateLimiter(name, 10, time.Hour)
		mustAcquire(z, l, 1)
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 10, time.Second), time.Hour)
		z.WantNoKeys("*turns")
	})
}

func TestAClaimShrinksWithTheDemand(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 10, time.Minute), time.Now()
		mustAcquire(z, l, 10)
		ctx, cancel := context.WithCancel(z.Context())
		start(ctx, l, 9)
		start(z.Context(), l, 1)
		cancel()
		time.Sleep(time.Millisecond)
		z.WantError("TryAcquire", z.DirectClient().RateLimiter(name, 10, time.Minute).TryAcquire(z.Context(), 5, 90*time.Second), nil)
		wantAbout(z, "time of the grant", time.Since(began), time.Minute)
	})
}

// The forecast has no step near the caller's position, and the previous one has passed.
func TestACallWithoutAWaitDoesNotQueueBehindWaiters(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.Client.RateLimiter(name, 1000, time.Second)
		fill(z, l, 1000, 40*time.Microsecond)
		time.Sleep(950 * time.Millisecond)
		newLoad(z).saturate("", l, 200, 1)
		for range 7 { // until just before all waiters are served
			time.Sleep(2500 * time.Microsecond)
			began := time.Now()
			z.WantError("TryAcquire", l.TryAcquire(z.Ctx(), 1, 0), holdfast.ErrNotAcquired)
			wantAbout(z, "duration of TryAcquire", time.Since(began), 0)
		}
	})
}

func TestCloseEndsWaitersAndGivesUpTheirTurn(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.Client.RateLimiter(name, 4, time.Minute)
		mustAcquire(z, l, 1)
		c, began := start(z.Context(), l, 4), time.Now()
		z.WantError("Close", z.Client.Close(), nil)
		<-c.done
		z.WantError("Acquire", c.err, holdfast.ErrClosed)
		wantAbout(z, "duration of Close", time.Since(began), 0)
		z.WantError("Acquire after Close", l.Acquire(z.Ctx(), 1), holdfast.ErrClosed)
		z.WantError("another client", z.DirectClient().RateLimiter(name, 4, time.Minute).TryAcquire(z.Ctx(), 3, 0), nil)
	})
}

func TestNonsenseIsRejectedAndStoresNothing(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c, ctx := z.Client, z.Ctx()
		l := c.RateLimiter(name, 5, time.Minute, holdfast.WithIdleExpiry(time.Hour))
		for _, bad := range []struct {
			err  error
			want string
		}{
			{c.RateLimiter(name, 0, time.Second).Acquire(ctx, 1), "rate must be between 1 and"},
			{c.RateLimiter(name, math.MaxInt, time.Second).Acquire(ctx, 1), "rate must be between 1 and"},
			{c.RateLimiter(name, 1, 0).Acquire(ctx, 1), "interval must be at least 1ms"},
			{c.RateLimiter(name, 1, 60).Acquire(ctx, 1), "got 60ns"},
			{c.RateLimiter(name, 1, math.MaxInt64).Acquire(ctx, 1), "at most ten years"},
			{c.RateLimiter(name, 1, time.Hour, holdfast.WithIdleExpiry(time.Minute)).Acquire(ctx, 1), "at least the interval"},
			{c.RateLimiter(name, 1, time.Hour, holdfast.WithoutReentry()).Acquire(ctx, 1), "does not support WithoutReentry"},
			{c.RateLimiter(name, 0, 0).SetRate(ctx, 1, time.Second), "rate must be between 1 and"},
			{l.Acquire(ctx, 0), "got 0"},
			{l.TryAcquire(ctx, -1, 0), "got -1"},
			{l.TryAcquire(ctx, 1, math.MaxInt64), "at most ten years"},
			{l.SetRate(ctx, -1, time.Second), "rate must be between 1 and"},
			{l.SetRate(ctx, 1, 2*time.Hour), "at least the interval"},
		} {
			z.WantRefusal(bad.want, bad.err, bad.want)
		}
		z.WantError("an empty name", c.RateLimiter("", 1, time.Second).Acquire(ctx, 1), holdfast.ErrInvalidName)
		var nilClient *holdfast.Client
		for _, l := range []*holdfast.RateLimiter{nil, {}, nilClient.RateLimiter("", 1, time.Second)} {
			_, available := l.Available(ctx)
			_, _, rate := l.Rate(ctx)
			_, deleted := l.Delete(ctx)
			for _, err := range []error{l.Acquire(ctx, 1), l.TryAcquire(ctx, 1, 0), l.SetRate(ctx, 1, time.Second), available, rate, deleted} {
				if err == nil || !strings.Contains(err.Error(), "the client is nil") || l.Name() != "" {
					z.Errorf("got %v, want an error about the nil client", err)
				}
			}
		}
		z.WantNoKeys("*orders*")
	})
}

func TestARequestAboveTheRateFailsAlone(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 5, time.Minute), time.Now()
		z.WantRefusal("Acquire", l.Acquire(z.Context(), 6), "6 permits", "5 per 1m0s")
		mustAcquire(z, l, 1)
		large, small := start(z.Context(), l, 5), start(z.Context(), l, 1)
		z.WantRefusal("Acquire behind waiters", l.Acquire(z.Context(), 6), "6 permits")
		z.WantError("SetRate", l.SetRate(z.Ctx(), 4, time.Minute), nil)
		<-large.done
		z.WantRefusal("a waiter above the new rate", large.err, "5 permits", "4 per 1m0s")
		small.wantGrantAt(z, began, 3*time.Millisecond)
	})
}

// The forecast does not read as far as the request needs, whether it is the first caller or
// behind a waiter.
func TestALargeRequestSucceedsAfterRetryAfter(t *testing.T) {
	for _, waiters := range []int{0, 1} {
		t.Run(fmt.Sprint(waiters, " waiters"), func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				l := z.Client.RateLimiter(name, 6000, time.Hour)
				mustAcquire(z, l, 2)
				z.Exec("EVAL", `for i = 1, 2999 do
					redis.call('ZADD', KEYS[1], ARGV[1] - i * 1000, string.format('\4%04d', i) .. '\2\0\0\0') end return 0`,
					1, logKey, time.Now().UnixMilli())
				z.Exec("SET", counterKey, 0)
				for range waiters {
					start(z.Context(), l, 1)
				}
				var refusal *holdfast.RateLimitError
				if err := l.TryAcquire(z.Ctx(), 2400, 0); !errors.As(err, &refusal) || refusal.RetryAfter > time.Hour {
					z.Fatalf("got %v, want a retry within the interval", err)
				}
				time.Sleep(refusal.RetryAfter)
				z.WantError("TryAcquire after RetryAfter", l.TryAcquire(z.Context(), 2400, 0), nil)
			})
		})
	}
}
