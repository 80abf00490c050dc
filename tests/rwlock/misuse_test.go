package rwlock

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// While a plain lock holds the key, neither side can be acquired, and queries on both
// sides report it as locked.
func TestAPlainLockOfTheSameNameExcludesBothSides(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		h := z.MustLock(z.Env.Lock)
		for _, l := range []holdfast.Lock{z.OtherRead, z.OtherWrite} {
			wantBusy(z, l)
			if locked, err := l.IsLocked(z.Ctx()); !locked || err != nil {
				t.Errorf("IsLocked: got %v, %v, want true", locked, err)
			}
			_, err := l.RemainingTTL(z.Ctx())
			z.WantError("RemainingTTL", err, nil)
		}
		z.MustUnlock(h)
	})
}

// Options and combinations that a read/write lock does not support return an error, and
// write no key.
func TestUnsupportedUsesFailAndLockNothing(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewReadWrite(t)
		for name, err := range map[string]error{
			"a minimum hold": func() error { _, err := z.Read.Lock(z.Ctx(), holdfast.WithMinHold(time.Second)); return err }(),
			"both sides of one name in a multi lock": func() error {
				_, err := z.Client.MultiLock(z.Read, z.Write).Lock(z.Ctx())
				return err
			}(),
			"a plain lock of that name in a multi lock": func() error {
				_, err := z.Client.MultiLock(z.Client.RLock("orders"), z.Read).Lock(z.Ctx())
				return err
			}(),
			"a quorum lock of read locks": func() error { _, err := z.Client.RedLock(z.Read, z.Read, z.Read).Lock(z.Ctx()); return err }(),
			"TakeUp":                      func() error { _, err := holdfast.TakeUp(z.Ctx(), z.Write, "holdfast-lock."); return err }(),
			"a nil lock":                  func() error { _, err := (*holdfast.ReadWriteLock)(nil).ReadLock().Lock(z.Ctx()); return err }(),
			"a waiter lease": func() error {
				_, err := z.Client.ReadWriteLock("orders", holdfast.WithWaiterLease(time.Second)).WriteLock().Lock(z.Ctx())
				return err
			}(),
		} {
			if err == nil {
				t.Errorf("%s: got no error, want one", name)
			}
		}
		awaitNoKeys(z, fixture.Slack)
	})
}
