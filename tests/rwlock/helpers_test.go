package rwlock

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// forEachSide runs test twice: with z.Lock as the read lock and as the write lock.
// z.Other is another client's write lock, and verb names the script that acquires z.Lock.
func forEachSide(t *testing.T, test func(z *fixture.ReadWrite, verb string)) {
	t.Parallel()
	for _, side := range []string{"read", "write"} {
		redistest.RunVirtual(t, side, func(t *testing.T) {
			z := fixture.NewReadWrite(t)
			if z.Lock = z.Write; side == "read" {
				z.Lock = z.Read
			}
			z.Other = z.OtherWrite
			test(z, "rwlock."+side)
		})
	}
}

// wantBusy fails the test unless a single attempt to acquire l returns ErrNotAcquired.
func wantBusy(z *fixture.ReadWrite, l holdfast.Lock) {
	z.Helper()
	_, err := l.TryLock(z.Ctx(), 0, 0)
	z.WantError("TryLock of a lock that another owner holds", err, holdfast.ErrNotAcquired)
}

// awaitWaitingWriter waits until a writer has left the mark that holds back new readers.
func awaitWaitingWriter(z *fixture.ReadWrite) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, "a writer is marked as waiting", func() bool { return z.Exists(keys.WaitingWriters("orders")) })
}

// awaitNoKeys waits up to d until the server has no keys. It has to wait because an
// unanswered command is rolled back in the background.
func awaitNoKeys(z *fixture.ReadWrite, d time.Duration) {
	z.Helper()
	var left []string
	defer func() {
		if z.Failed() {
			z.Logf("remaining keys: %v", left)
		}
	}()
	redistest.Eventually(z, d, "no key is left", func() bool {
		left = z.Server.LockKeys(z, "*")
		return len(left) == 0
	})
}
