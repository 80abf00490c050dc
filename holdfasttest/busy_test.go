package holdfasttest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// On both kinds of semaphore, Busy holds all of 2^31-1 permits, and the function that it
// returns frees them all.
func TestBusyTakesAllFreePermits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		for _, c := range []struct {
			size      int
			semaphore interface {
				holdfasttest.Target
				TrySetPermits(context.Context, int) (bool, error)
				Permits(context.Context) (free, held int, err error)
			}
		}{{1<<31 - 1, client.Semaphore("a")}, {1<<31 - 1, client.PermitSemaphore("b")}} {
			_, err := c.semaphore.TrySetPermits(t.Context(), c.size)
			wantError(t, "TrySetPermits", err, nil)
			free := holdfasttest.Busy(t, c.semaphore)
			if got, held, err := c.semaphore.Permits(t.Context()); got != 0 || held != c.size {
				t.Errorf("got %d free and %d held permits (%v), want 0 and %d", got, held, err, c.size)
			}
			free()
			if got, _, err := c.semaphore.Permits(t.Context()); got != c.size {
				t.Errorf("got %d free permits (%v), want %d", got, err, c.size)
			}
		}
	})
}

// SetPermits treats the permits that Busy took as held, and each free function returns
// only its own.
func TestBusyPermitsCountTowardANewSize(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		gpus := holdfasttest.NewClient(t).PermitSemaphore("gpus", holdfast.WithInitialPermits(10))
		wantPermits := func(when string, wantFree, wantHeld int) {
			t.Helper()
			if free, held, err := gpus.Permits(ctx); free != wantFree || held != wantHeld {
				t.Errorf("%s: got %d free and %d held permits (%v), want %d and %d", when, free, held, err, wantFree, wantHeld)
			}
		}
		ours := must(gpus.Acquire(ctx, 2))
		freeFirst := holdfasttest.Busy(t, gpus)
		wantError(t, "SetPermits", gpus.SetPermits(ctx, 15), nil)
		wantPermits("after SetPermits", 5, 10)
		freeSecond := holdfasttest.Busy(t, gpus)
		freeFirst()
		wantPermits("after the first free", 8, 7)
		freeSecond()
		wantError(t, "Unlock", ours.Unlock(ctx), nil)
		wantPermits("at the end", 15, 0)
	})
}

func TestBusyIsNotEndedByMaxHoldOrIdleExpiry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t, holdfast.WithDefaultMaxHold(time.Second))
		gpus := client.Semaphore("a", holdfast.WithInitialPermits(3), holdfast.WithIdleExpiry(time.Minute))
		free := holdfasttest.Busy(t, gpus)
		time.Sleep(time.Hour)
		wantError(t, "while busy", semaphoreSubject(gpus).tryOnce(t.Context()), holdfast.ErrNotAcquired)
		free()
		wantError(t, "when free", semaphoreSubject(gpus).tryOnce(t.Context()), nil)
	})
}

// The function that Busy returns is called after the test's cleanup has stopped the
// server. It neither panics nor reports a failure.
func TestFreeAfterTheTestDoesNothing(t *testing.T) {
	t.Parallel()
	var free func()
	r := record(func(t testing.TB) { free = holdfasttest.Busy(t, holdfasttest.NewClient(t).RLock("a")) })
	free()
	wantFailures(t, r)
}

func TestBusyAndDownEndWithTheirSubtest(t *testing.T) {
	t.Parallel()
	client := holdfasttest.NewClient(t)
	order := client.RLock("a")
	t.Run("busy", func(t *testing.T) { holdfasttest.Busy(t, order) })
	t.Run("down", func(t *testing.T) { holdfasttest.Down(t, client) })
	wantError(t, "Do", order.Do(t.Context(), func(context.Context) error { return nil }, holdfast.WithWait(0)), nil)
}
