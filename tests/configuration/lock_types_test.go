package configuration

import (
	"slices"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/fairlock"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

var _ *rlock.Lock = (*fairlock.Lock)(nil)

func TestPlainFairReadAndWriteLocksHaveOneType(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		for _, c := range []*holdfast.Client{z.Client, nil} {
			rw, zero := c.ReadWriteLock("rw"), new(holdfast.ReadWriteLock)
			for i, l := range []holdfast.Lock{
				c.RLock("plain"), c.FairLock("fair"), rw.ReadLock(), rw.WriteLock(), zero.ReadLock(), zero.WriteLock(),
			} {
				if _, ok := l.(*rlock.Lock); !ok {
					z.Errorf("lock %d: got a %T, want an *rlock.Lock", i, l)
				}
			}
		}
	})
}

// Method values and expressions compile only if the parameter has exactly that type.
func TestTheUnlistedMethodsOfALockAcceptAnotherLock(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		a, b := z.Client.RLock("a").(*rlock.Lock), z.Client.FairLock("b").(*fairlock.Lock)
		locks, foreign := []*rlock.Lock{b, a}, rlock.New(nil, "a", "a")
		if first := slices.MinFunc(locks, (*rlock.Lock).Compare); first != a {
			z.Errorf("Compare: got %s first, want a", first.Name())
		}
		if i := slices.IndexFunc(locks, a.Same); i != 1 {
			z.Errorf("Same: got index %d, want 1", i)
		}
		if own, other := a.SameClient(b), a.SameClient(foreign); !own || other {
			z.Errorf("SameClient: got %v and %v, want true and false", own, other)
		}
		if a.CanShareCall(foreign) {
			z.Errorf("CanShareCall with another client's lock: got true, want false")
		}
	})
}
