package ratelimiter

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const originKey = "{orders}:holdfast_origin"

// deploy returns the limiter of a new process, whose code has this rate.
func deploy(z *fixture.Env, rate int, interval time.Duration) *holdfast.RateLimiter {
	return z.DirectClient().RateLimiter(name, rate, interval)
}

// wantGrants acquires single permits until it is refused.
func wantGrants(z *fixture.Env, l *holdfast.RateLimiter, want int) {
	z.Helper()
	got := 0
	for got <= want && l.TryAcquire(z.Ctx(), 1, 0) == nil {
		got++
	}
	if got != want {
		z.Errorf("got %d permits, want %d", got, want)
	}
}

func TestAConstructorReplacesTheRateOfAConstructor(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		mustAcquire(z, deploy(z, 20, time.Hour), 1)
		wantGrants(z, deploy(z, 5, time.Hour), 4)
		wantRate(z, 5, time.Hour)
		wantGrants(z, deploy(z, 20, time.Hour), 15) // a rollback
		wantGrants(z, deploy(z, 30, time.Hour), 10)
		time.Sleep(time.Minute + slack)
		wantGrants(z, deploy(z, 30, time.Minute), 30)
	})
}

func TestARateThatWasSetWinsOverConstructors(t *testing.T) {
	setRate := func(z *fixture.Env, rate int) {
		z.WantError("SetRate", deploy(z, 20, time.Hour).SetRate(z.Ctx(), rate, time.Hour), nil)
	}
	// Java and versions before stored format 9 write only the hash.
	setInJava := func(z *fixture.Env, rate int) {
		z.Exec("HSET", name, "rate", rate, "interval", time.Hour.Milliseconds(), "type", 0)
	}
	use := func(z *fixture.Env, rate int) { mustAcquire(z, deploy(z, rate, time.Hour), 1) }
	for variant, prepare := range map[string]func(z *fixture.Env){
		"SetRate":                      func(z *fixture.Env) { use(z, 9); setRate(z, 20) },
		"SetRate with the stored rate": func(z *fixture.Env) { use(z, 20); setRate(z, 20) },
		"created by SetRate":           func(z *fixture.Env) { setRate(z, 20) },
		"created by Java":              func(z *fixture.Env) { setInJava(z, 20) },
		"changed by Java":              func(z *fixture.Env) { use(z, 9); setInJava(z, 20) },
		"changed back by Java":         func(z *fixture.Env) { use(z, 20); setInJava(z, 9); use(z, 20); setInJava(z, 20) },
	} {
		t.Run(variant, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				prepare(z)
				for _, rate := range []int{20, 20, 1, 50} { // agreeing with it does not take it over
					use(z, rate)
					wantRate(z, 20, time.Hour)
				}
			})
		})
	}
}

// Format 8 does not show whether the rate came from a constructor or from SetRate.
func TestARateWithoutAnOriginBelongsToAConstructorThatAgrees(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		mustAcquire(z, deploy(z, 20, time.Hour), 1)
		z.Exec("DEL", originKey)
		mustAcquire(z, deploy(z, 5, time.Hour), 1)
		wantRate(z, 20, time.Hour)
		mustAcquire(z, deploy(z, 20, time.Hour), 1)
		wantGrants(z, deploy(z, 5, time.Hour), 2)
	})
}

func TestRateUpdateReturnsARateToTheConstructors(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.WantError("SetRate", deploy(z, 20, time.Hour).SetRate(z.Ctx(), 20, time.Hour), nil)
		mustAcquire(z, updating(z.Client, 20, time.Hour), 1)
		wantGrants(z, deploy(z, 5, time.Hour), 4)
	})
}

// Each release has a caller that takes what it can in bursts, and one that waits.
func TestReleasesThatDisagreeEachStayWithinTheirOwnRate(t *testing.T) {
	type quota struct {
		rate     int
		interval time.Duration
	}
	const overlap = 12 * time.Second
	for _, quotas := range [][2]quota{
		{{5, time.Second}, {20, time.Second}},
		{{20, 4 * time.Second}, {2, 200 * time.Millisecond}},
		{{1, 200 * time.Millisecond}, {40, 4 * time.Second}},
	} {
		for limiterType := range 2 {
			t.Run(fmt.Sprint(quotas, " type ", limiterType), func(t *testing.T) {
				fixture.InVirtualTime(t, func(z *fixture.Env) {
					var opts []holdfast.LockOption
					if limiterType == 1 { // Java has created it
						z.Exec("HSET", name, "rate", 1, "interval", 1, "type", limiterType)
						opts = append(opts, holdfast.WithRateUpdate())
					}
					loads := [2]*load{newLoad(z), newLoad(z)}
					for i, q := range quotas {
						l := z.DirectClient().RateLimiter(name, q.rate, q.interval, opts...)
						loads[i].saturate("", l, 1, 1)
						loads[i].run("", 1, func(ctx context.Context) int {
							time.Sleep(97 * time.Millisecond)
							for n := 0; n <= q.rate && l.TryAcquire(ctx, 1, 0) == nil; n++ {
								loads[i].record("", 1)
							}
							return 0
						})
					}
					time.Sleep(overlap)
					total, larger := 0, 0
					for i, q := range quotas {
						loads[i].stop()
						loads[i].wantLimit(q.rate, q.interval-slack)
						total, larger = total+loads[i].permits("", 0, overlap), max(larger, q.rate*int(overlap/q.interval))
					}
					if total < larger*2/3 || limiterType == 0 && total > larger+max(quotas[0].rate, quotas[1].rate) {
						z.Errorf("got %d permits for both, want about %d", total, larger)
					}
				})
			})
		}
	}
}

// The shorter interval removes the grants from the log, however many there are.
func TestALongerIntervalCountsTheGrantsThatAShorterOneRemoved(t *testing.T) {
	for _, rate := range []int{10, 1000} {
		t.Run(fmt.Sprint("rate ", rate), func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				long := deploy(z, rate, time.Hour)
				time.Sleep(time.Second) // so that the grants fall into one group
				fill(z, long, rate, 100*time.Microsecond)
				time.Sleep(10 * time.Minute)
				wantGrants(z, deploy(z, 2, time.Second), 2)
				time.Sleep(10 * time.Minute)
				wantGrants(z, deploy(z, 2, time.Second), 2)

				wantRetryAfter(z, long.TryAcquire(z.Ctx(), 1, 0), 40*time.Minute)
				wantAvailable(z, long, 0)
				time.Sleep(40*time.Minute + slack)
				wantAvailable(z, long, rate-4)
				time.Sleep(20 * time.Minute)
				z.WantNoKeys("*forgotten*")
			})
		})
	}
}

func TestGrantsOfALongerIntervalOutliveAShorterIdleExpiry(t *testing.T) {
	for variant, rate := range map[string]int{"a refusal": 2, "a grant": 11} {
		t.Run(variant, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				long := z.DirectClient().RateLimiter(name, 10, time.Hour, holdfast.WithIdleExpiry(time.Hour))
				short := z.DirectClient().RateLimiter(name, rate, time.Minute, holdfast.WithIdleExpiry(time.Minute))
				wantGrants(z, long, 10)
				wantGrants(z, short, max(rate-10, 0))
				time.Sleep(2 * time.Minute)
				wantGrants(z, long, 0)
				wantGrants(z, short, rate)
				time.Sleep(time.Hour + time.Minute)
				z.WantNoKeys("*" + name + "*")
			})
		})
	}
}

func TestALimiterWithoutAnOriginReportsItsLimitWhileRedisIsOutOfMemory(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := deploy(z, 1, time.Hour)
		mustAcquire(z, l, 1)
		z.Exec("DEL", originKey)
		z.Exec("CONFIG", "SET", "maxmemory", 1)
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 1, 0), time.Hour)
	})
}
