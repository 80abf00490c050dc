package rwlock

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// ForceUnlock of the side that is not held does nothing. On the side that is held, it
// wakes the waiter, and every former holder reports ErrLost.
func TestForceUnlockReleasesOnlyItsOwnSide(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		force := func(l holdfast.Lock, want bool) {
			t.Helper()
			if freed, err := l.ForceUnlock(z.Ctx()); freed != want || err != nil {
				t.Errorf("ForceUnlock: got %v, %v, want %v", freed, err, want)
			}
		}
		writeHold := z.MustLock(z.Write)
		force(z.OtherRead, false)
		waiter := z.StartSubscribedWaiter(z.OtherRead)
		force(z.OtherWrite, true)
		z.AwaitAndUnlock(time.Second, waiter)
		z.Await(time.Second, "the writer detects the loss", writeHold.Done())
		z.WantError("Err", writeHold.Err(), holdfast.ErrLost)

		one, two := z.MustLock(z.Read), z.MustLock(z.OtherRead)
		force(z.OtherWrite, false)
		waiter = fixture.StartWaiter(z.Ctx(), z.OtherWrite)
		awaitWaitingWriter(z)
		force(z.Read, true)
		z.AwaitAndUnlock(time.Second, waiter)
		for _, h := range []holdfast.Hold{one, two} {
			z.Await(time.Second, "the reader detects the loss", h.Done())
			z.WantError("Err", h.Err(), holdfast.ErrLost)
		}
		awaitNoKeys(z, time.Second)
	})
}

// After FLUSHALL, both kinds of hold are lost within a lease, and no renewal recreates a
// key.
func TestReadersAndWritersDetectFlushall(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		readHold := z.MustLock(z.Read)
		writeHold := z.MustLock(z.Client.ReadWriteLock("stock").WriteLock())
		z.Exec("FLUSHALL")
		for _, h := range []holdfast.Hold{readHold, writeHold} {
			z.Await(fixture.ShortLease, "the holder detects the loss", h.Done())
			z.WantError("Err", h.Err(), holdfast.ErrLost)
		}
		awaitNoKeys(z, fixture.Slack)
	})
}
