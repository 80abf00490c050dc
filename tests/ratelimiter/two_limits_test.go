package ratelimiter

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// These tests follow "Combining two limits" in RateLimiter's comment, with 10 permits per
// second and 30 per 6 seconds.

func TestWaitingForTheLongLimitFirstKeepsBothLimits(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const margin = 3 * time.Second // the time that 30 permits of the short limit take
		short, long := z.Client.RateLimiter("short", 10, time.Second), z.Client.RateLimiter("long", 30, 6*time.Second+margin)
		load, random := newLoad(z), newRandom(1)
		load.run("", 40, func(ctx context.Context) int {
			if long.Acquire(ctx, 1) != nil || short.Acquire(ctx, 1) != nil {
				return 0
			}
			load.record("", 1)
			time.Sleep(random.duration(15 * time.Second))
			return 0
		})
		time.Sleep(time.Minute)
		load.stop()
		load.wantLimit(10, time.Second-slack)
		load.wantLimit(30, 6*time.Second)
		if got := load.permits("", 0, time.Minute); got < 180 {
			z.Errorf("got %d permits in a minute, want at least 180", got)
		}
	})
}

func TestTryingTheShortLimitFirstWastesNoneOfTheLongOne(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		short, long := z.Client.RateLimiter("short", 10, time.Second), z.Client.RateLimiter("long", 30, 6*time.Second)
		admitted := 0
		for range 100 {
			if short.TryAcquire(z.Ctx(), 1, 0) == nil && long.TryAcquire(z.Ctx(), 1, 0) == nil {
				admitted++
			}
		}
		if wantAvailable(z, long, 20); admitted != 10 {
			z.Errorf("got %d requests admitted, want 10", admitted)
		}
	})
}
