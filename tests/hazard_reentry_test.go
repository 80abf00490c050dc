package tests

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A re-entry is executed after its caller gave up and after the undo has lowered the
// count: the undo must come again, or the owner's count stays too high.
func TestHazardReentryIsExecutedLate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		outer := z.mustLock(z.lock)
		monitor := z.server.Monitor(t)
		gate := make(chan struct{})
		z.spoilAll("rlock.acquire", faultproxy.GateRequest(gate))
		_, err := z.lock.TryLock(outer.Context(z.ctx()), 0, 0)
		z.wantSaid("re-entry", err)
		undone := fmt.Sprintf(`lua "HGET" "orders" %q`, outer.Owner())
		redistest.Eventually(z, patience, "the undo is executed", func() bool { return slices.Contains(monitor(), undone) })
		close(gate)
		taken := fmt.Sprintf(`lua "HSET" "orders" %q "2"`, outer.Owner())
		redistest.Eventually(z, patience, "the re-entry is executed", func() bool { return slices.Contains(monitor(), taken) })
		redistest.Eventually(z, 2*time.Second, "the count is 1 again", func() bool { return z.fields()[outer.Owner()] == "1" })
		z.mustUnlock(outer)
		z.freeWithin(slack)
	})
}

// While an inner Unlock is on its way somebody frees the lock by force, and the holder hears of it: that is a loss, and Err says so too.
func TestHazardFreedDuringAnInnerUnlock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		outer := z.mustLock(z.lock)
		inner, err := z.lock.Lock(outer.Context(z.ctx()))
		z.want("re-entry", err, nil)
		z.listens(1)
		gate, said := make(chan struct{}), make(chan error, 1)
		z.spoilAll("rlock.release", faultproxy.GateRequest(gate))
		ctx := z.ctx()
		go func() { said <- inner.Unlock(ctx) }() // ends with the gate
		redistest.Eventually(t, patience, "the Unlock is on its way", func() bool { return len(z.proxy.Log()) > 0 })
		if _, err := z.other.ForceUnlock(z.ctx()); err != nil {
			t.Fatal(err)
		}
		z.waitFor(patience, "the outer hold is lost", outer.Done())
		close(gate)
		z.want("inner Unlock", <-said, holdfast.ErrLost)
		z.want("inner", inner.Err(), holdfast.ErrLost)
		z.want("outer", outer.Err(), holdfast.ErrLost)
	})
}
