package synchronizers

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// If only the counter is deleted and then recreated, a permit that is still held counts
// toward the size. If all keys are deleted, its holder reports ErrLost.
func TestHeldPermitsCountOrAreLostAfterADeletion(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Mine, 1)
		z.Exec("DEL", "orders")
		one := z.MustAcquireN(z.Other, 1) // recreates the semaphore
		third, err := z.Other.TryAcquire(z.Ctx(), 1, 0, 0)
		if err == nil && h.Err() == nil {
			z.Error("TryAcquire: got a third permit of two, want none while both are held")
		}
		if err == nil {
			z.MustUnlock(third)
		}
		z.MustUnlock(one)
		z.MustUnlock(h)
		awaitAllFree(z, fixture.Slack, 2)

		h = z.MustAcquireN(z.Mine, 1)
		z.Exec("FLUSHALL")
		z.Await(fixture.ShortLease, "the holder detects the loss", h.Done())
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		z.MustUnlock(z.MustAcquireN(z.Other, 2))
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// The network delays the first send of an acquire until a duplicate has succeeded and the
// counter has been deleted. The recreated semaphore neither gains nor loses a permit.
func TestALateDuplicateAcquireOfADeletedSemaphoreCountsOnce(t *testing.T) {
	for _, initial := range []int{0, 3} {
		t.Run(fmt.Sprint("initial permits ", initial), func(t *testing.T) {
			fixture.ForEachSemaphore(t, initial, func(z *fixture.Semaphores) {
				if initial == 0 {
					setPermits(z, 3)
				} else {
					z.MustUnlock(z.MustAcquireN(z.Other, 1))
				}
				gate := make(chan struct{})
				z.InjectFault(faultproxy.GateRequest(gate))
				h := z.MustAcquireN(z.Mine, 1)
				z.Exec("DEL", "orders")
				close(gate)
				time.Sleep(300 * time.Millisecond) // lets the late send execute
				if initial == 0 {
					setPermits(z, 3)
				}
				three, err := z.Other.TryAcquire(z.Ctx(), 3, 0, 0)
				if err == nil && h.Err() == nil && three.Err() == nil {
					z.Error("valid permits: got 4, want at most 3")
				}
				if err == nil {
					_ = three.Unlock(z.Ctx())
				}
				_ = h.Unlock(z.Ctx())
				awaitAllFree(z, 2*time.Second, 3)
			})
		})
	}
}

// AddPermits recreates a deleted counter. A permit that is still held counts toward the
// new size, and an expired one is not added to it.
func TestAddPermitsToADeletedSemaphoreCountsHeldPermits(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		setPermits(z, 3)
		dead := z.DirectClient(holdfast.WithWatchdogTimeout(fixture.ShortLease))
		z.MustAcquireN(z.Make(dead), 1)
		_ = dead.Close()
		live := z.MustAcquireN(z.Mine, 1)
		z.Exec("DEL", "orders")
		time.Sleep(fixture.ShortLease + 50*time.Millisecond) // lets the lease expire
		z.WantError("AddPermits", z.Other.AddPermits(z.Ctx(), 3), nil)
		wantPermits(z.Env, z.Other, 2, 1)
		_ = live.Unlock(z.Ctx())
		awaitAllFree(z, 2*time.Second, 3)
	})
}

// The counter is missing, and 150 expired holders are still recorded. A single attempt
// acquires all 150 permits.
func TestOneAttemptReclaimsAllExpiredPermitsOfADeletedSemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 150, func(z *fixture.Semaphores) {
		for i := range 150 {
			z.Exec("ZADD", keys.PermitHolders("orders"), 1, fmt.Sprintf("dead:%d/1", i))
			z.Exec("ZADD", keys.PermitTimeouts("orders"), 1, fmt.Sprintf("%016d", i))
		}
		h, err := z.Mine.TryAcquire(z.Ctx(), 150, 0, 0)
		if err != nil {
			z.Fatalf("Acquire: %v", err)
		}
		z.MustUnlock(h)
	})
}
