package holds

import (
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// NamedLocks keeps the holds for its callers. TryLock returns false only for a name that
// is held, and goroutines that share a NamedLocks exclude each other. Unlock of a name
// that is not held, an empty name and an invalid option each return their sentinel error.
func TestNamedLocksLockAndUnlockByName(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		locks := z.Client.NamedLocks()
		z.WantError("Unlock before any Lock", locks.Unlock(z.Ctx(), "orders"), holdfast.ErrNotHeld)
		z.WantError("Lock", locks.Lock(z.Ctx(), "orders"), nil)
		if ok, err := locks.TryLock(z.Ctx(), "orders"); ok || err != nil {
			z.Errorf("TryLock: got %v, %v, want false", ok, err)
		}
		if ok, err := locks.TryLock(z.Ctx(), "stock"); !ok || err != nil {
			z.Errorf("TryLock of another name: got %v, %v, want true", ok, err)
		}
		z.WantError("Unlock", locks.Unlock(z.Ctx(), "stock"), nil)
		z.WantError("Unlock", locks.Unlock(z.Ctx(), "orders"), nil)
		z.WantError("a second Unlock", locks.Unlock(z.Ctx(), "orders"), holdfast.ErrNotHeld)
		z.WantError("Lock without a name", locks.Lock(z.Ctx(), ""), holdfast.ErrInvalidName)
		_, err := z.Client.NamedLocks(holdfast.WithRenewedLease(1)).TryLock(z.Ctx(), "orders")
		z.WantError("TryLock with an invalid option", err, holdfast.ErrInvalidDuration)

		sections, workers := new(fixture.OverlapCounter), sync.WaitGroup{}
		for range 20 {
			workers.Go(func() {
				for range 10 {
					z.WantError("Lock", locks.Lock(z.Ctx(), "orders"), nil)
					sections.Enter()
					time.Sleep(redistest.RoundTrip) // lets other goroutines run
					sections.Leave()
					z.WantError("Unlock", locks.Unlock(z.Ctx(), "orders"), nil)
				}
			})
		}
		workers.Wait()
		if sections.Overlaps.Load() > 0 || sections.Turns.Load() != 200 {
			z.Errorf("got %d critical sections with %d overlaps, want 200 with 0", sections.Turns.Load(), sections.Overlaps.Load())
		}
		z.AwaitFree(fixture.Slack)
	})
}

// A hold is lost, and another caller acquires the same name. The first Unlock ends the
// lost hold and returns ErrLost, and the second one releases the lock.
func TestNamedLocksUnlockAfterALossKeepsTheNextCallersHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		locks := z.Client.NamedLocks()
		z.WantError("Lock", locks.Lock(z.Ctx(), "orders"), nil)
		z.Exec("DEL", "orders")
		z.WantError("the next caller's Lock", locks.Lock(z.Ctx(), "orders"), nil)
		time.Sleep(fixture.ShortLease)
		z.WantError("the late Unlock", locks.Unlock(z.Ctx(), "orders"), holdfast.ErrLost)
		if !z.Exists("orders") {
			z.Error("the next caller's lock is free, want it held")
		}
		z.WantError("the next caller's Unlock", locks.Unlock(z.Ctx(), "orders"), nil)
		z.AwaitFree(fixture.Slack)
	})
}
