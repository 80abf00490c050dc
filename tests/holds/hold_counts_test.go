package holds

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Each of 500 nested acquires raises the hold count by one. The innermost hold stays
// valid until it is unlocked itself, which frees the lock.
func TestDeeplyReenteredHoldsCanBeUnlockedOutermostFirst(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const depth = 500
		ctx := z.Ctx()
		var holds []holdfast.Hold
		for i := range depth {
			h, err := z.Lock.Lock(ctx)
			if err != nil {
				z.Fatalf("Lock %d: %v", i+1, err)
			}
			if h.Count() != i+1 {
				z.Fatalf("Count: got %d, want %d", h.Count(), i+1)
			}
			holds = append(holds, h)
			ctx = h.Context(ctx)
		}
		z.WantCount(holds[0], fmt.Sprint(depth))
		for i, h := range holds { // outermost first
			z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
			if i < depth-1 {
				z.WantError("the innermost hold", holds[depth-1].Err(), nil)
			}
		}
		z.AwaitFree(fixture.Slack)
	})
}

// Another program overwrites the owner's hold count in Redis. A re-entry may succeed or
// fail, but the outermost Unlock always releases the lock.
func TestUnlockReleasesALockWithACorruptHoldCount(t *testing.T) {
	t.Parallel()
	for _, count := range []string{"abc", "", "-1", "0", "2147483647", "9007199254740993", "1e300", "nan"} {
		redistest.RunVirtual(t, count, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustLock(z.Lock)
			z.Exec("HSET", "orders", h.Owner(), count)
			inner, err := z.Lock.TryLock(h.Context(z.Ctx()), 0, 0)
			if err == nil {
				z.WantError("inner Unlock", inner.Unlock(z.Ctx()), nil)
			} else {
				z.WantRefusal("re-entry", err)
			}
			_, _ = z.Lock.HoldCount(h.Context(z.Ctx())) // must not panic; the result is unspecified
			z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
			z.AwaitFree(fixture.Slack)
		})
	}
}

// Another program overwrites the owner's hold count. A different number is ignored, and
// the next Unlock corrects it. A value that is not a number fails a re-entry, but the
// hold stays valid and Unlock releases the lock. Another owner with such a value still
// makes the lock busy.
func TestTheClientsHoldCountOverridesAModifiedCountInRedis(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		z.Exec("HSET", "orders", outer.Owner(), "7")
		if n, err := z.Lock.HoldCount(outer.Context(z.Ctx())); n != 2 || err != nil {
			t.Errorf("HoldCount: got %d, %v, want 2", n, err)
		}
		z.MustUnlock(inner)
		z.WantCount(outer, "1")
		z.Exec("HSET", "orders", outer.Owner(), "x")
		_, err = z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantRefusal("re-entry", err, "ERR hash value is not an integer")
		z.WantError("the hold", outer.Err(), nil)
		z.MustUnlock(outer)
		z.AwaitFree(0)
		z.Exec("HSET", "orders", fixture.JavaOwner, "x")
		_, err = z.Lock.TryLock(z.Ctx(), 0, 0)
		z.WantError("TryLock", err, holdfast.ErrNotAcquired)
	})
}

// An owner has one command in flight, so 500 concurrent reads of 4 ms need longer than their wait.
func TestReentriesThatTimeOutBehindEachOtherSaySo(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := z.DistantClient(4 * time.Millisecond)
		read := func(name string) holdfast.Lock { return c.ReadWriteLock(name).ReadLock() }
		for _, l := range []holdfast.Lock{read("orders"), c.MultiLock(read("a"), read("b"))} {
			outer := z.MustLock(l)
			var calls []*fixture.Waiter
			for range 500 {
				calls = append(calls, fixture.StartWaiter(outer.Context(z.Ctx()), l, holdfast.WithWait(100*time.Millisecond)))
			}
			failed, explained := 0, 0
			for _, call := range calls {
				if <-call.Done; call.Err == nil {
					defer z.MustUnlock(call.Hold)
					continue
				}
				z.WantError("reentry", call.Err, holdfast.ErrUnavailable)
				if failed++; strings.Contains(call.Err.Error(), "other calls of the same hold") {
					explained++
				}
			}
			if failed < 400 || explained < failed-2 {
				z.Errorf("%s: got %d errors, of which %d name the cause, want over 400 and nearly all", l.Name(), failed, explained)
			}
			z.MustUnlock(outer)
		}
	})
}
