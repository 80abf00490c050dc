package configuration

import (
	"testing"

	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Programs can reach these two methods through rlock.Lock, so they keep working
// although the library does not use them.
func TestTheDeprecatedMethodsOfALockStillWork(t *testing.T) {
	type describedLock interface {
		IsCluster() bool
		IsFair() bool
	}
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		plain, fair := z.Lock.(describedLock), z.Client.FairLock("orders").(describedLock)
		if plain.IsCluster() || plain.IsFair() || !fair.IsFair() {
			z.Errorf("got IsCluster %v and IsFair %v and %v, want false, false and true",
				plain.IsCluster(), plain.IsFair(), fair.IsFair())
		}
	})
}
