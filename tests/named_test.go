package tests

import (
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestNamedLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		locks := z.client.NamedLocks()
		z.want("Unlock before any Lock", locks.Unlock(z.ctx(), "orders"), holdfast.ErrNotHeld)
		z.want("Lock", locks.Lock(z.ctx(), "orders"), nil)
		if ok, err := locks.TryLock(z.ctx(), "orders"); ok || err != nil {
			z.Errorf("TryLock: got %v %v, want false", ok, err)
		}
		if ok, err := locks.TryLock(z.ctx(), "stock"); !ok || err != nil {
			z.Errorf("TryLock of another one: got %v %v, want true", ok, err)
		}
		z.want("Unlock", locks.Unlock(z.ctx(), "stock"), nil)
		z.want("Unlock", locks.Unlock(z.ctx(), "orders"), nil)
		z.want("Unlock once more", locks.Unlock(z.ctx(), "orders"), holdfast.ErrNotHeld)
		z.want("Lock without a name", locks.Lock(z.ctx(), ""), holdfast.ErrInvalidName)
		z.want("TryLock with an option that is not possible", second(z.client.NamedLocks(holdfast.WithRenewedLease(1)).TryLock(z.ctx(), "orders")), holdfast.ErrInvalidDuration)

		r, all := new(register), sync.WaitGroup{}
		for range 20 {
			all.Go(func() {
				for range 10 {
					z.want("Lock", locks.Lock(z.ctx(), "orders"), nil)
					r.enter()
					r.leave()
					z.want("Unlock", locks.Unlock(z.ctx(), "orders"), nil)
				}
			})
		}
		all.Wait()
		if r.overlaps.Load() > 0 || r.turns.Load() != 200 {
			z.Errorf("%d turns, %d overlaps", r.turns.Load(), r.overlaps.Load())
		}
		z.freeWithin(slack)
	})
}

func second[T any](_ T, err error) error { return err }

// A late Unlock after a loss ends the hold that was lost, and not that of the next caller.
func TestNamedLocksAfterALoss(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, holdfast.WithWatchdogTimeout(shortLease))
		locks := z.client.NamedLocks()
		z.want("Lock", locks.Lock(z.ctx(), "orders"), nil)
		z.redis("DEL", "orders")
		z.want("the next caller's Lock", locks.Lock(z.ctx(), "orders"), nil)
		time.Sleep(shortLease)
		z.want("the late Unlock", locks.Unlock(z.ctx(), "orders"), holdfast.ErrLost)
		if !z.exists("orders") {
			z.Error("the next caller's lock is free")
		}
		z.want("the next caller's Unlock", locks.Unlock(z.ctx(), "orders"), nil)
		z.freeWithin(slack)
	})
}
