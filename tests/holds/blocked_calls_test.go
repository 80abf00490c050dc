package holds

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel/metric/noop"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/internal/hostfault"
)

// startBlockedUnlock begins an Unlock that blocks in its context until the test ends.
func startBlockedUnlock(z *fixture.Env, h holdfast.Hold) {
	gate := new(hostfault.Gate)
	gate.Block()
	z.Cleanup(gate.Open)
	go func() { _ = h.Unlock(gate.Context(context.Background())) }()
	time.Sleep(10 * time.Millisecond)
}

func TestASecondUnlockDoesNotWaitForABlockedOne(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.DirectClient().RLock("orders"))
		startBlockedUnlock(z, h)
		returned := make(chan error, 1)
		go func() { returned <- h.Unlock(z.Context()) }()
		z.WantError("the second Unlock", redistest.Await(z, 1100*time.Millisecond, "it returns", returned), nil)
	})
}

func TestTheCloseOfAnyMemberWaitsForABlockedUnlock(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		first, second := z.DirectClient(), z.DirectClient()
		startBlockedUnlock(z, z.MustLock(first.MultiLock(first.RLock("invoices"), second.RLock("orders"))))
		z.WantError("Close", second.Close(), nil)
		if z.Exists("orders") {
			z.Error("after Close: got a held lock, want a free one")
		}
	})
}

// The hold survives on the other two servers, which would renew it forever.
func TestABlockedUnlockReleasesAQuorumLockWhoseFirstClientIsClosed(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		clients := [3]*holdfast.Client{z.ConnectTo(redistest.Start(z)), z.DirectClient(), z.ConnectTo(redistest.Start(z))}
		h := z.MustLock(fixture.LockOfKind["red"](clients))
		time.Sleep(time.Second)
		z.WantError("Close", clients[0].Close(), nil)
		startBlockedUnlock(z, h)
		z.AwaitFree(1100 * time.Millisecond)
	})
}

// Close keeps the watchdog for a call that is blocked, here in the meter.
func TestAClosedClientDoesNotRenewTheQueueEntryOfABlockedWaiter(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		gate := new(hostfault.Gate)
		defer gate.Open()
		client := z.DirectClient(gate.Meter(noop.NewMeterProvider()))
		h := z.MustLock(z.DirectClient().FairLock("orders"))
		gate.Block()
		fixture.StartWaiter(z.Context(), client.FairLock("orders"))
		time.Sleep(time.Second)
		if !z.Exists("redisson_lock_queue:{orders}") {
			z.Fatal("got no queue entry, want one")
		}
		z.WantError("Close", client.Close(), nil)
		z.MustUnlock(h)
		before := z.CommandCount("evalsha")
		time.Sleep(10 * time.Second)
		if n := z.CommandCount("evalsha") - before; n != 0 {
			z.Errorf("got %d scripts after Close, want 0", n)
		}
	})
}
