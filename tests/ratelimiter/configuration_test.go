package ratelimiter

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const mismatchMessage = "holdfast: the rate limiter's stored rate differs from the constructor's and applies; SetRate changes it"

func TestTheStoredRateWinsWithOneWarning(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var log fixture.Log
		c := z.DirectClient(holdfast.WithLogger(log.Logger()))
		own := c.RateLimiter(name, 3, time.Second)
		mustAcquire(z, own, 1)
		z.WantError("SetRate", own.SetRate(z.Ctx(), 100, time.Minute), nil)
		mustAcquire(z, own, 1) // the client has made this difference itself
		for range 5 {
			mustAcquire(z, c.RateLimiter(name, 2, time.Second), 10)
		}
		if rate, interval, err := own.Rate(z.Ctx()); rate != 100 || interval != time.Minute || err != nil {
			z.Errorf("Rate: got %d per %v, %v, want 100 per minute", rate, interval, err)
		}
		if lines := log.Lines(z, mismatchMessage); len(lines) != 1 || lines[0]["rate"] != 100.0 || lines[0]["constructor_rate"] != 2.0 {
			z.Errorf("got the warnings %v, want one with both rates", lines)
		}
	})
}

func TestSetRateTakesEffectUnderLoad(t *testing.T) {
	for limiterType, clients := range []int{1, 2} { // a per-client limiter has two allowances
		t.Run(fmt.Sprint("type ", limiterType), func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				z.Exec("HSET", name, "rate", 50, "interval", 1000, "type", limiterType)
				load := newLoad(z)
				for _, c := range z.Clients(2) {
					l := c.RateLimiter(name, 1, time.Hour)
					spread(z, l, 25, 500*time.Millisecond) // the log is then never empty
					load.saturate("", l, 20, 1)
				}
				for _, rate := range []int{10, 80} {
					z.WantError("SetRate", z.Client.RateLimiter(name, 1, time.Hour).SetRate(z.Ctx(), rate, time.Second), nil)
					// Redis may have served other requests just before SetRate, at the old rate.
					// Their replies arrive at this instant too, and must not count.
					set := time.Since(load.began) + time.Nanosecond
					time.Sleep(6 * time.Second)
					allowed := 6 * rate * clients
					if got := load.permits("", set, set+6*time.Second); got > allowed || got < allowed*3/4 {
						z.Errorf("at a rate of %d: got %d permits in 6s, want up to %d", rate, got, allowed)
					}
				}
			})
		})
	}
}

// Redisson leaves the counter too high if it lowers the rate with keepState, and too low if
// it resends an acquire.
func TestAWrongCounterIsRepairedUnderLoad(t *testing.T) {
	for _, rate := range []int{10, 30} {
		t.Run(fmt.Sprint("rate ", rate), func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				l := z.Client.RateLimiter(name, 20, time.Second)
				spread(z, l, 20, time.Second)
				z.Exec("HSET", name, "rate", rate)
				load := newLoad(z)
				load.saturate("", l, 1, 1)
				time.Sleep(6 * time.Second)
				if got := load.permits("", 3*time.Second, 6*time.Second); got > 3*rate || got < 3*rate*8/10 {
					z.Errorf("got %d permits in 3s, want nearly %d", got, 3*rate)
				}
			})
		})
	}
}

func TestWaitersNoticeAHigherRateAndADeletion(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 1, time.Hour), time.Now()
		mustAcquire(z, l, 1)
		own, other := start(z.Context(), l, 1), start(z.Context(), z.DirectClient().RateLimiter(name, 1, time.Hour), 1)
		z.WantError("SetRate", l.SetRate(z.Ctx(), 3, time.Hour), nil)
		own.wantGrantAt(z, began, 2*time.Millisecond)
		other.wantGrantAt(z, began, 5*time.Second)

		own, began = start(z.Context(), l, 1), time.Now()
		if existed, err := l.Delete(z.Ctx()); !existed || err != nil {
			z.Errorf("Delete: got %v, %v, want true", existed, err)
		}
		own.wantGrantAt(z, began, 0)
		wantAvailable(z, l, 0)
		for _, want := range []bool{true, false} {
			if existed, err := l.Delete(z.Ctx()); existed != want || err != nil {
				z.Errorf("Delete: got %v, %v, want %v", existed, err, want)
			}
		}
		time.Sleep(time.Minute + time.Second) // for the receipts
		z.WantNoKeys("*orders*")
	})
}

func TestAnIdleLimiterLeavesNoKeys(t *testing.T) {
	const idle = 20 * time.Second
	for variant, create := range map[string][]any{
		"new":                          {"PING"},
		"created without a keep-alive": {"HSET", name, "rate", 1, "interval", 15_000, "type", 0},
		"per client":                   {"HSET", name, "rate", 1, "interval", 15_000, "type", 1, "keepAliveTime", 20_000},
	} {
		t.Run(variant, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				z.Exec(create...)
				l := z.Client.RateLimiter(name, 1, 15*time.Second, holdfast.WithIdleExpiry(idle))
				for range 3 { // waits for longer than the idle time
					mustAcquire(z, l, 1)
				}
				time.Sleep(idle - time.Second)
				wantAvailable(z, l, 1)
				if got := z.Owners()["keepAliveTime"]; got != "20000" {
					z.Errorf("got a keep-alive of %q, want 20000", got)
				}
				time.Sleep(time.Second + slack)
				z.WantNoKeys("*orders*")
				mustAcquire(z, l, 1)
			})
		})
	}
}

func TestGrantsOutliveAKeepAliveThatIsShorterThanANewInterval(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		mustAcquire(z, z.Client.RateLimiter(name, 1, time.Second, holdfast.WithIdleExpiry(10*time.Second)), 1)
		l := z.Client.RateLimiter(name, 1, time.Second)
		z.WantError("SetRate", l.SetRate(z.Ctx(), 1, time.Minute), nil)
		time.Sleep(50 * time.Second)
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 1, 0), 10*time.Second)
	})
}

func TestAPerClientLimiterGivesEachClientItsOwnAllowance(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("HSET", name, "rate", 2, "interval", 1000, "type", 1)
		for _, id := range []string{"a", "b"} {
			l := z.DirectClient(holdfast.WithClientID(id)).RateLimiter(name, 2, time.Second)
			mustAcquire(z, l, 2)
			wantRetryAfter(z, l.TryAcquire(z.Ctx(), 1, 0), time.Second)
			if !z.Exists(counterKey+":"+id) || !z.Exists(logKey+":"+id) || z.Exists(counterKey) {
				z.Errorf("client %s: got no keys of its own, or a shared counter", id)
			}
		}
		time.Sleep(time.Second + slack)
		z.WantNoKeys("{orders}*")

		l := z.Client.RateLimiter(name, 2, time.Second)
		mustAcquire(z, l, 2)
		z.WantError("SetRate", l.SetRate(z.Ctx(), 2, time.Minute), nil)
		time.Sleep(10 * time.Second)
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 1, 0), 50*time.Second)
	})
}

func TestMakingAPermanentLimiterExpireIsLoggedOnce(t *testing.T) {
	const message = "holdfast: WithIdleExpiry makes a permanent rate limiter expire; Java's calls fail once it has"
	idle := holdfast.WithIdleExpiry(time.Hour)
	for variant, call := range map[string]func(*fixture.Env, *holdfast.Client) error{
		"Acquire": func(z *fixture.Env, c *holdfast.Client) error {
			return c.RateLimiter(name, 5, time.Minute, idle).Acquire(z.Ctx(), 1)
		},
		"WithRateUpdate": func(z *fixture.Env, c *holdfast.Client) error {
			return c.RateLimiter(name, 9, time.Minute, idle, holdfast.WithRateUpdate()).Acquire(z.Ctx(), 1)
		},
		"SetRate": func(z *fixture.Env, c *holdfast.Client) error {
			return c.RateLimiter(name, 5, time.Minute, idle).SetRate(z.Ctx(), 9, time.Minute)
		},
	} {
		t.Run(variant, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				var log fixture.Log
				c := z.DirectClient(holdfast.WithLogger(log.Logger()))
				z.WantError("on a new limiter", call(z, c), nil)
				z.Exec("DEL", name)
				z.Exec("HSET", name, "rate", 5, "interval", 60_000, "type", 0, "keepAliveTime", 0)
				for range 2 {
					z.WantError("on a permanent limiter", call(z, c), nil)
				}
				if lines := log.Lines(z, message); len(lines) != 1 || lines[0]["lock"] != name {
					z.Errorf("got the warnings %v, want one that names the limiter", lines)
				}
			})
		})
	}
}
