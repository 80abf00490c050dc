package synchronizers

import (
	"math"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Held permits count toward the size, so their release cannot exceed the limit.
func TestAddPermitsRefusesASizeAboveTheLimit(t *testing.T) {
	fixture.ForEachSemaphore(t, 5, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Other, 3)
		z.WantAdvice("one too many", z.Other.AddPermits(z.Ctx(), math.MaxInt32-4), "2147483647")
		wantPermits(z.Env, z.Other, 2, 3)
		z.WantError("up to the limit", z.Other.AddPermits(z.Ctx(), math.MaxInt32-5), nil)
		z.MustUnlock(h)
		wantPermits(z.Env, z.Other, math.MaxInt32, 0)
	})
}

func TestAddPermitsRefusesFreePermitsBelowTheLimit(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		z.WantError("down to the limit", z.Other.AddPermits(z.Ctx(), -math.MaxInt32), nil)
		z.WantAdvice("one too many", z.Other.AddPermits(z.Ctx(), -1), "-2147483647")
		wantPermits(z.Env, z.Other, -math.MaxInt32, 0)
	})
}

func TestAddPermitsCountsTheInitialPermitsOfANewSemaphore(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		opts := []holdfast.LockOption{holdfast.WithInitialPermits(math.MaxInt32), holdfast.WithIdleExpiry(time.Hour)}
		for _, s := range []fixture.Pool{z.Client.Semaphore("orders", opts...), z.Client.PermitSemaphore("orders", opts...)} {
			z.WantAdvice("AddPermits", s.AddPermits(z.Ctx(), 1), "2147483647")
			wantPermits(z, s, 0, 0)
		}
	})
}

// Redisson does not limit the number of permits.
func TestASemaphoreBeyondTheLimitsCanBeReleasedAndCorrected(t *testing.T) {
	fixture.ForEachSemaphore(t, 5, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Other, 3)
		z.Exec("SET", "orders", "4294967294")
		z.MustUnlock(h)
		for _, n := range []int{0, -3, -math.MaxInt32} {
			z.WantError("removing permits", z.Other.AddPermits(z.Ctx(), n), nil)
		}
		wantPermits(z.Env, z.Other, math.MaxInt32, 0)

		z.Exec("SET", "orders", "-4294967294")
		for _, n := range []int{0, 1, math.MaxInt32} {
			z.WantError("adding permits", z.Other.AddPermits(z.Ctx(), n), nil)
		}
		wantPermits(z.Env, z.Other, 1-math.MaxInt32, 0)
	})
}

func TestDrainPermitsAcquiresAtMostTheLimit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SET", "gpus", "2147483650")
		gpus := z.Client.Semaphore("gpus")
		for _, want := range []int{math.MaxInt32, 3} {
			h, err := gpus.DrainPermits(z.Ctx())
			if err != nil {
				t.Fatalf("DrainPermits: got %v, want %d permits", err, want)
			}
			defer z.MustUnlock(h)
			if h.Count() != want {
				t.Errorf("drained permits: got %d, want %d", h.Count(), want)
			}
		}
	})
}
