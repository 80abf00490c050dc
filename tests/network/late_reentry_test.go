package network

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A re-entry is executed after its caller gave up and after the undo has lowered the
// count: the undo must come again, or the owner's count stays too high.
func TestHazardReentryIsExecutedLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		monitor := z.Server.Monitor(t)
		gate := make(chan struct{})
		z.InjectFaults("rlock.acquire", faultproxy.GateRequest(gate))
		_, err := z.Lock.TryLock(outer.Context(z.Ctx()), 0, 0)
		z.WantRefusal("re-entry", err)
		undone := fmt.Sprintf(`lua "HGET" "orders" %q`, outer.Owner())
		redistest.Eventually(z, fixture.Timeout, "the undo is executed", func() bool { return slices.Contains(monitor(), undone) })
		close(gate)
		taken := fmt.Sprintf(`lua "HSET" "orders" %q "2"`, outer.Owner())
		redistest.Eventually(z, fixture.Timeout, "the re-entry is executed", func() bool { return slices.Contains(monitor(), taken) })
		redistest.Eventually(z, 2*time.Second, "the count is 1 again", func() bool { return z.Owners()[outer.Owner()] == "1" })
		z.MustUnlock(outer)
		z.AwaitFree(fixture.Slack)
	})
}

// While an inner Unlock is on its way somebody frees the lock by force, and the holder hears of it: that is a loss, and Err says so too.
func TestHazardFreedDuringAnInnerUnlock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		z.AwaitClientChannels(1)
		gate, said := make(chan struct{}), make(chan error, 1)
		z.InjectFaults("rlock.release", faultproxy.GateRequest(gate))
		ctx := z.Ctx()
		go func() { said <- inner.Unlock(ctx) }() // ends with the gate
		redistest.Eventually(t, fixture.Timeout, "the Unlock is on its way", func() bool { return len(z.Proxy.Log()) > 0 })
		if _, err := z.Other.ForceUnlock(z.Ctx()); err != nil {
			t.Fatal(err)
		}
		z.Await(fixture.Timeout, "the outer hold is lost", outer.Done())
		close(gate)
		z.WantError("inner Unlock", <-said, holdfast.ErrLost)
		z.WantError("inner", inner.Err(), holdfast.ErrLost)
		z.WantError("outer", outer.Err(), holdfast.ErrLost)
	})
}
