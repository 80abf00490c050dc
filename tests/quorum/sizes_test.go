package quorum_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/groups"
)

func TestAQuorumOfAnySizeNeedsMoreThanHalfOfItsServers(t *testing.T) {
	t.Parallel()
	for n, majority := range map[int]int{1: 1, 2: 2, 4: 3} {
		redistest.RunVirtual(t, fmt.Sprint(n), func(t *testing.T) {
			f, ctx := newQuorumFixture(t, n), groups.TestContext(t)
			for _, l := range f.direct[majority:] {
				groups.MustLock(t, l)
			}
			for _, lock := range []holdfast.Lock{f.lock, f.multiWithPlain()} {
				other := groups.MustLock(t, f.direct[0])
				_, err := lock.TryLock(ctx, 0, 0)
				groups.WantErr(t, "TryLock with one server too few", err, holdfast.ErrNotAcquired)
				groups.MustUnlock(t, other)

				h := groups.MustLock(t, lock)
				inner := groups.MustLockWith(t, h.Context(ctx), lock)
				if count, err := lock.HoldCount(h.Context(ctx)); count != 2 || err != nil {
					t.Errorf("HoldCount: got %d, %v, want 2", count, err)
				}
				groups.WantErr(t, "Extend", h.Extend(ctx, time.Minute), nil)
				groups.MustUnlock(t, inner)
				groups.MustUnlock(t, h)

				h = groups.MustLock(t, lock)
				f.servers[0].Do(ctx, "DEL", "orders")
				groups.WantErr(t, "Unlock with one server too few", h.Unlock(ctx), holdfast.ErrLost)
			}
			h := groups.MustLock(t, f.lock)
			if freed, err := f.lock.ForceUnlock(ctx); !freed || err != nil {
				t.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
			}
			groups.WantErr(t, "Extend after ForceUnlock", h.Extend(ctx, time.Minute), holdfast.ErrLost)
		})
	}
}

// Two free servers of four rule out a holder, so a query need not wait for a hung one.
func TestAQuorumLockOnHalfOfItsServersIsNotLocked(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		f, ctx := newQuorumFixture(t, 4), groups.TestContext(t)
		groups.MustLock(t, f.direct[0])
		groups.MustLock(t, f.direct[1])
		for _, hung := range []bool{false, true} {
			f.blackHole(hung, 0)
			start := time.Now()
			if locked, err := f.lock.IsLocked(ctx); locked || err != nil {
				t.Errorf("IsLocked: got %v, %v, want false", locked, err)
			}
			_, err := f.lock.RemainingTTL(ctx)
			groups.WantErr(t, "RemainingTTL", err, holdfast.ErrNotHeld)
			if took := time.Since(start); took > time.Second {
				t.Errorf("got the results after %v, want at most 1s", took)
			}
		}
		f.blackHole(true, 1)
		_, err := f.lock.IsLocked(ctx)
		groups.WantErr(t, "IsLocked with half of the servers", err, holdfast.ErrUnavailable)
		_, err = f.lock.ForceUnlock(ctx)
		groups.WantErr(t, "ForceUnlock with half of the servers", err, holdfast.ErrUnavailable)
	})
}
