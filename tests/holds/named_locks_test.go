package holds

import (
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestNamedLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		locks := z.Client.NamedLocks()
		z.WantError("Unlock before any Lock", locks.Unlock(z.Ctx(), "orders"), holdfast.ErrNotHeld)
		z.WantError("Lock", locks.Lock(z.Ctx(), "orders"), nil)
		if ok, err := locks.TryLock(z.Ctx(), "orders"); ok || err != nil {
			z.Errorf("TryLock: got %v %v, want false", ok, err)
		}
		if ok, err := locks.TryLock(z.Ctx(), "stock"); !ok || err != nil {
			z.Errorf("TryLock of another one: got %v %v, want true", ok, err)
		}
		z.WantError("Unlock", locks.Unlock(z.Ctx(), "stock"), nil)
		z.WantError("Unlock", locks.Unlock(z.Ctx(), "orders"), nil)
		z.WantError("Unlock once more", locks.Unlock(z.Ctx(), "orders"), holdfast.ErrNotHeld)
		z.WantError("Lock without a name", locks.Lock(z.Ctx(), ""), holdfast.ErrInvalidName)
		z.WantError("TryLock with an option that is not possible", second(z.Client.NamedLocks(holdfast.WithRenewedLease(1)).TryLock(z.Ctx(), "orders")), holdfast.ErrInvalidDuration)

		r, all := new(fixture.OverlapCounter), sync.WaitGroup{}
		for range 20 {
			all.Go(func() {
				for range 10 {
					z.WantError("Lock", locks.Lock(z.Ctx(), "orders"), nil)
					r.Enter()
					r.Leave()
					z.WantError("Unlock", locks.Unlock(z.Ctx(), "orders"), nil)
				}
			})
		}
		all.Wait()
		if r.Overlaps.Load() > 0 || r.Turns.Load() != 200 {
			z.Errorf("%d turns, %d overlaps", r.Turns.Load(), r.Overlaps.Load())
		}
		z.AwaitFree(fixture.Slack)
	})
}

func second[T any](_ T, err error) error { return err }

// A late Unlock after a loss ends the hold that was lost, and not that of the next caller.
func TestNamedLocksAfterALoss(t *testing.T) {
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
			z.Error("the next caller's lock is free")
		}
		z.WantError("the next caller's Unlock", locks.Unlock(z.Ctx(), "orders"), nil)
		z.AwaitFree(fixture.Slack)
	})
}
