package rwlock

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A writer that also reads has two independent holds. Whichever is unlocked first, the
// other one is still renewed and keeps conflicting owners out.
func TestAWriteHoldAndItsNestedReadAreUnlockedInAnyOrder(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"read", "write"} {
		redistest.RunVirtual(t, first+" first", func(t *testing.T) {
			z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
			ctx := z.Ctx()
			writeHold := z.MustLock(z.Write)
			readHold, err := z.Read.Lock(writeHold.Context(ctx))
			z.WantError("Lock of a read within the write", err, nil)
			remaining, other := readHold, z.OtherWrite
			if first == "read" {
				z.MustUnlock(readHold)
				remaining, other = writeHold, z.OtherRead
			} else {
				z.MustUnlock(writeHold)
				z.MustUnlock(z.MustLock(z.OtherRead))
			}
			_, err = other.TryLock(ctx, 3*fixture.ShortLease, 0)
			z.WantError("TryLock for three leases", err, holdfast.ErrNotAcquired)
			z.WantError("the remaining hold", remaining.Err(), nil)
			z.MustUnlock(remaining)
			awaitNoKeys(z, fixture.Slack)
		})
	}
}

// Another caller of the same client already waits for the read lock. The writer's own
// read must not queue behind it, because that caller waits for the writer. The other
// caller acquires once the write lock is released.
func TestAWritersNestedReadBypassesWaitingReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		writeHold := z.MustLock(z.Write)
		waiter := z.StartSubscribedWaiter(z.Read)
		readHold, err := z.Read.Lock(writeHold.Context(z.Ctx()), holdfast.WithWait(time.Second))
		z.WantError("Lock of a read within the write", err, nil)
		z.MustUnlock(writeHold)
		z.AwaitAndUnlock(time.Second, waiter)
		z.MustUnlock(readHold)
		awaitNoKeys(z, fixture.Slack)
	})
}

// Acquiring the write lock with a read hold's context fails without contacting Redis,
// also as a member of a multi lock. The read hold stays valid. The exception is a read
// that is nested in a write: it may re-enter the write lock for as long as that is held.
func TestUpgradingAReadHoldReturnsErrDeadlock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		readHold := z.MustLock(z.Read)
		z.Proxy.BlackHole(true)
		ctx, start := readHold.Context(z.Ctx()), time.Now()
		_, err := z.Write.Lock(ctx)
		z.WantError("Lock", err, holdfast.ErrDeadlock)
		_, err = z.Client.MultiLock(z.Client.RLock("stock"), z.Write).Lock(ctx)
		z.WantError("Lock of a multi lock", err, holdfast.ErrDeadlock)
		z.WantWithin(fixture.CancelLatency, "both calls", start)
		z.WantError("the hold", readHold.Err(), nil)
		z.Proxy.BlackHole(false)
		z.MustUnlock(readHold)

		// A read within a write may re-enter the write lock, but only while that is held.
		writeHold := z.MustLock(z.Write)
		readHold, err = z.Read.Lock(writeHold.Context(z.Ctx()))
		z.WantError("Lock of a read within the write", err, nil)
		ctx = readHold.Context(context.WithoutCancel(writeHold.Context(z.Ctx())))
		again, err := z.Write.Lock(ctx)
		z.WantError("re-entry", err, nil)
		z.MustUnlock(again)
		z.MustUnlock(writeHold)
		_, err = z.Write.Lock(ctx)
		z.WantError("Lock after the write hold was unlocked", err, holdfast.ErrDeadlock)
		z.MustUnlock(readHold)
		z.MustUnlock(z.MustLock(z.Write))
	})
}
