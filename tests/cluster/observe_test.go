package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// One of the two keys has moved. The hold can still be extended, and no read reports it
// without its value. Afterwards the observer follows the lock on the new node.
func TestAValueAndItsObserverSurviveASlotMigration(t *testing.T) {
	t.Parallel()
	for _, moved := range []string{"orders", keys.Value("orders")} {
		t.Run(moved+" moves first", func(t *testing.T) {
			t.Parallel()
			z := fixture.NewCluster(t, 2, 0)
			l, slot := z.Client.RLock("orders", holdfast.WithValue("value")), keys.Slot("orders")
			from, to := ownerAndOther(z, "orders")
			h := z.MustLock(l)
			o := locktest.Observe(t, z.Connect().RLock("orders"))
			o.Want(0, h, "value")

			z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), slot, from, to), nil)
			z.WantError("MoveKeys", z.Nodes.MoveKeys(z.Ctx(), from, to, moved), nil)
			z.WantError("Extend", h.Extend(z.Ctx(), time.Second), nil)
			ctx, cancel := context.WithTimeout(z.Ctx(), 300*time.Millisecond)
			defer cancel()
			if got, err := holdfast.HolderOf(ctx, l); !errors.Is(err, holdfast.ErrUnavailable) {
				t.Errorf("HolderOf during the migration: got %q, %v, want ErrUnavailable", got, err)
			}
			late := locktest.Observe(t, z.Connect().RLock("orders"))
			z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), slot, from, to), nil)
			late.Want(0, h, "value")

			late.Stop()
			awaitSubscription(z, keys.Channel("orders"), to)
			awaitSubscription(z, keys.ObserverChannel("orders"), to)
			z.MustUnlock(h)
			o.Want(0, nil, "")
			to.AwaitCleanup(t, "orders*")
			o.Want(0, z.MustLock(l), "value")
		})
	}
}

func TestAReleaseDuringASlotMigrationRemovesTheValue(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	from, to := ownerAndOther(z, "orders")
	h := z.MustLock(z.Client.RLock("orders", holdfast.WithValue("value")), holdfast.WithLease(time.Hour))
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), keys.Slot("orders"), from, to), nil)
	z.MustUnlock(h)
	from.AwaitCleanup(t, "orders*")
}
