package ratelimiter

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A saturation is a limiter whose permits are used up, so that they return all at once or
// one by one.
type saturation struct {
	*load
	rate     int
	interval time.Duration
	duration time.Duration
}

func forEachSaturation(t *testing.T, test func(z *fixture.Env, s saturation)) {
	t.Parallel()
	for i, s := range []saturation{
		{rate: 40, interval: time.Second, duration: 10 * time.Second},
		{rate: 10, interval: 100 * time.Millisecond, duration: 3 * time.Second},
		{rate: 20, interval: 12 * time.Second, duration: 2 * time.Minute},
		{rate: 1, interval: time.Second, duration: 30 * time.Second},
	} {
		for _, pattern := range []string{"burst", "even"}[:min(s.rate, 2)] {
			t.Run(fmt.Sprintf("%d per %v/%s", s.rate, s.interval, pattern), func(t *testing.T) {
				if i > 0 {
					redistest.Long(t)
				}
				fixture.InVirtualTime(t, func(z *fixture.Env) {
					if pattern == "burst" {
						mustAcquire(z, s.limiter(z.Client), s.rate)
					} else {
						spread(z, s.limiter(z.Client), s.rate, s.interval)
					}
					s := s
					s.load = newLoad(z)
					test(z, s)
				})
			})
		}
	}
}

func (s saturation) limiter(c *holdfast.Client) *holdfast.RateLimiter {
	return c.RateLimiter(name, s.rate, s.interval)
}

// finish lets the load run, and checks the limit and the use of the allowance.
func (s saturation) finish(utilization float64) {
	s.z.Helper()
	time.Sleep(s.interval + s.duration)
	s.stop()
	s.wantLimit(s.rate, s.interval-slack)
	// Each permit is used once per cycle, so the cycles' length is measured from grant to grant.
	var times []time.Time
	for _, g := range s.grants {
		for range g.n {
			times = append(times, g.at)
		}
	}
	var total time.Duration
	for i := s.rate; i < len(times); i++ {
		total += times[i].Sub(times[i-s.rate])
	}
	got := float64(len(times)-s.rate) * float64(s.interval) / float64(total)
	s.z.Logf("%.1f%% of the allowance", 100*got)
	if !(got >= utilization) || s.longestGap("") > 2*s.interval+200*time.Millisecond {
		s.z.Errorf("got %.1f%% of the allowance and a pause of %v, want at least %.0f%%", 100*got, s.longestGap(""), 100*utilization)
	}
}

// wantShare checks the fraction of all permits that by got.
func (s saturation) wantShare(by string, least float64) {
	s.z.Helper()
	got := float64(s.permits(by, 0, 2*s.duration)) / float64(s.permits("", 0, 2*s.duration))
	s.z.Logf("%s: %.1f%% of the permits, longest pause %v", by, 100*got, s.longestGap(by))
	if got < least {
		s.z.Errorf("%s: got %.1f%% of the permits, want at least %.0f%%", by, 100*got, 100*least)
	}
}

func TestOneClientUsesTheAllowance(t *testing.T) {
	for _, callers := range []int{1, 50} {
		t.Run(fmt.Sprint(callers, " callers"), func(t *testing.T) {
			forEachSaturation(t, func(z *fixture.Env, s saturation) {
				s.saturate("", s.limiter(z.DirectClient()), callers, 1)
				s.finish(0.95)
			})
		})
	}
}

// The distant client would lose every race.
func TestSaturatingClientsShareTheAllowance(t *testing.T) {
	forEachSaturation(t, func(z *fixture.Env, s saturation) {
		s.saturate("near", s.limiter(z.DirectClient()), 200, 1)
		s.saturate("other", s.limiter(z.DirectClient()), 30, 1)
		s.saturate("distant", s.limiter(z.DistantClient(2*time.Millisecond)), 30, 1)
		s.saturate("single", s.limiter(z.DirectClient()), 1, 1)
		s.finish(0.95)
		for _, by := range []string{"near", "other", "distant"} {
			s.wantShare(by, 0.15)
		}
		s.wantShare("single", 0.02)
	})
}

func TestNoClientStarvesIfThereAreMoreThanClaims(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const rate = 50
		mustAcquire(z, z.Client.RateLimiter(name, rate, time.Second), rate)
		load := newLoad(z)
		for _, c := range z.Clients(135) {
			load.saturate("near", c.RateLimiter(name, rate, time.Second), 2, 1)
		}
		time.Sleep(100 * time.Millisecond)
		load.saturate("distant", z.DistantClient(20*time.Millisecond).RateLimiter(name, rate, time.Second), 2, 1)
		for load.permits("distant", 0, time.Hour) == 0 {
			if time.Sleep(time.Second); time.Since(load.began) > 30*time.Second {
				z.Fatal("the distant client got no permit in 30s, want one")
			}
		}
	})
}

func TestJavaGetsItsTurn(t *testing.T) {
	forEachSaturation(t, func(z *fixture.Env, s saturation) {
		for _, c := range z.Clients(2) {
			s.saturate("go", s.limiter(c), 50, 1)
		}
		s.saturateAsJava(4)
		s.finish(0.95)
		s.wantShare("go", 0.5)
		s.wantShare("java", min(0.05, s.interval.Seconds()/10))
	})
}

func TestALargeRequestGetsItsTurn(t *testing.T) {
	for competitor, saturate := range map[string]func(*fixture.Env, saturation){
		"holdfast": func(z *fixture.Env, s saturation) { s.saturate("small", s.limiter(z.DirectClient()), 50, 1) },
		"java":     func(_ *fixture.Env, s saturation) { s.saturateAsJava(4) },
		"callers that do not wait": func(z *fixture.Env, s saturation) {
			l := s.limiter(z.DirectClient())
			s.run("small", 1, func(ctx context.Context) int {
				if time.Sleep(s.interval / time.Duration(2*s.rate)); l.TryAcquire(ctx, 1, 0) != nil {
					return 0
				}
				return 1
			})
		},
	} {
		t.Run(competitor, func(t *testing.T) {
			forEachSaturation(t, func(z *fixture.Env, s saturation) {
				saturate(z, s)
				l := s.limiter(z.DistantClient(2 * time.Millisecond))
				for range 3 {
					time.Sleep(s.interval * 3 / 2)
					ctx, cancel := context.WithTimeout(z.Context(), 5*s.interval+time.Second)
					z.WantError("Acquire of the whole rate", l.Acquire(ctx, s.rate), nil)
					cancel()
					s.record("large", s.rate)
				}
				s.stop()
				s.wantLimit(s.rate, s.interval-slack)
			})
		})
	}
}

func TestLargeAndSmallRequestsUseTheAllowance(t *testing.T) {
	forEachSaturation(t, func(z *fixture.Env, s saturation) {
		// How long permits lie idle in one cycle depends on the order in which the two clients
		// arrive, and ten cycles are too few to average that out.
		s.duration = 30 * s.interval
		s.saturate("large", s.limiter(z.DirectClient()), 3, max(s.rate*3/10, 1))
		s.saturate("small", s.limiter(z.DirectClient()), 50, 1)
		s.finish(0.95)
		s.wantShare("large", 0.15)
		s.wantShare("small", 0.15)
	})
}

func TestTheClaimAndCollectedPermitsOfADeadClientExpire(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.Client.RateLimiter(name, 10, time.Minute)
		mustAcquire(z, l, 4)
		doomed, crash := z.CrashableClient()
		start(z.Context(), doomed.RateLimiter(name, 10, time.Minute), 10)
		// A longer interval delays the large request, so it starts to collect.
		z.WantError("SetRate", l.SetRate(z.Ctx(), 10, time.Hour), nil)
		time.Sleep(11 * time.Second)
		wantAvailable(z, l, 0)
		crash()
		time.Sleep(5*time.Second + 10*time.Millisecond)
		z.WantError("TryAcquire", l.TryAcquire(z.Ctx(), 6, 0), nil)
	})
}

func TestRequestsDoNotGrowWithTheNumberOfWaiters(t *testing.T) {
	for _, callers := range []int{100, 10_000} {
		t.Run(fmt.Sprint(callers), func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				load := newLoad(z)
				load.saturate("", z.Client.RateLimiter(name, 100, time.Second), callers, 1)
				time.Sleep(1500 * time.Millisecond)
				before := z.CommandCount("evalsha")
				time.Sleep(10 * time.Second)
				if got := z.CommandCount("evalsha") - before; got > 50 {
					z.Errorf("got %d requests for 1,000 permits, want at most 50", got)
				}
			})
		})
	}
}

func TestTheChecksOfRestingWaitersDelayNoOtherCall(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DistantClient(20 * time.Millisecond)
		load := newLoad(z)
		for i := range 600 {
			load.saturate("", c.RateLimiter(fmt.Sprint(name, i), 1, time.Hour), 1, 1)
		}
		time.Sleep(4900 * time.Millisecond)
		for time.Since(load.began) < 5500*time.Millisecond {
			began := time.Now()
			z.WantError("TryAcquire behind a waiter", c.RateLimiter(name+"599", 1, time.Hour).TryAcquire(z.Ctx(), 1, 0), holdfast.ErrNotAcquired)
			_, err := c.RLock(name).IsLocked(z.Ctx())
			z.WantError("IsLocked", err, nil)
			wantAbout(z, "duration of both calls", time.Since(began), 20*time.Millisecond)
		}
	})
}

func TestABurstOfCallersNeedsFewRoundTrips(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const callers, rate = 5000, 4321
		l, began := z.DistantClient(5*time.Millisecond).RateLimiter(name, rate, time.Minute), time.Now()
		results := make(chan error)
		for range callers {
			go func() { results <- l.TryAcquire(z.Context(), 1, time.Second) }()
		}
		granted := 0
		for range callers {
			if err := <-results; err == nil {
				granted++
			} else {
				z.WantError("TryAcquire", err, holdfast.ErrNotAcquired)
			}
		}
		if took := time.Since(began); granted != rate || took > 40*time.Millisecond {
			z.Errorf("got %d grants in %v, want %d in at most 40ms", granted, took, rate)
		}
	})
}

func TestPermitsThatReturnInQuickSuccessionShareRequests(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.DirectClient().RateLimiter(name, 1000, time.Second)
		fill(z, l, 1000, time.Millisecond)
		load, before := newLoad(z), z.CommandCount("evalsha")
		load.saturate("", l, 100, 1)
		time.Sleep(time.Second)
		if requests, got := z.CommandCount("evalsha")-before, load.permits("", 0, time.Second); requests > 110 || got < 980 {
			z.Errorf("got %d requests for %d permits, want at most 110 for at least 980", requests, got)
		}
	})
}
