package synchronizers

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// forEachTwin runs test with two names that differ only by braces, in both orders, with and
// without a hook that prefixes the keys.
func forEachTwin(t *testing.T, test func(z *fixture.Env, connect func() *holdfast.Client, first, second string)) {
	for first, second := range map[string]string{"orders": "{orders}", "{orders}": "orders"} {
		for _, prefix := range []string{"", "app:"} {
			redistest.RunVirtual(t, prefix+first, func(t *testing.T) {
				z := fixture.New(t)
				rdb := z.Dial(z.Server.Addr())
				rdb.AddHook(fixture.KeyPrefix(prefix))
				test(z, func() *holdfast.Client { return z.NewClient(rdb) }, first, second)
			})
		}
	}
}

// A poolOfOne returns a semaphore with one permit.
type poolOfOne func(c *holdfast.Client, name string, opts ...holdfast.LockOption) fixture.Pool

var poolsOfOne = map[string]poolOfOne{
	"Semaphore": func(c *holdfast.Client, name string, opts ...holdfast.LockOption) fixture.Pool {
		return c.Semaphore(name, append(opts, holdfast.WithInitialPermits(1))...)
	},
	"PermitSemaphore": func(c *holdfast.Client, name string, opts ...holdfast.LockOption) fixture.Pool {
		return c.PermitSemaphore(name, append(opts, holdfast.WithInitialPermits(1))...)
	},
}

// takeTheOnlyPermit closes c, which would otherwise release the permit. It expires after a second.
func (open poolOfOne) takeTheOnlyPermit(z *fixture.Env, c *holdfast.Client, name string, opts ...holdfast.LockOption) {
	z.Helper()
	s := open(c, name, opts...)
	z.WantError("first acquire of "+name, errorOf(s.TryAcquire(z.Ctx(), 1, 0, time.Second)), nil)
	z.WantError("second acquire of "+name, errorOf(s.TryAcquire(z.Ctx(), 1, 0, time.Second)), holdfast.ErrNotAcquired)
	z.WantError("Close", c.Close(), nil)
}

func TestTwinSemaphoresKeepTheirLimits(t *testing.T) {
	t.Parallel()
	for kind, open := range poolsOfOne {
		t.Run(kind, func(t *testing.T) {
			forEachTwin(t, func(z *fixture.Env, connect func() *holdfast.Client, first, second string) {
				idle := holdfast.WithIdleExpiry(10 * time.Second)
				s, twin := open(connect(), first), open(connect(), second, idle)
				wantRefused := func(s fixture.Pool) {
					z.Helper()
					z.WantRefusal("TryAcquire", errorOf(s.TryAcquire(z.Ctx(), 1, 0, 0)), "braces")
					z.WantRefusal("AddPermits", s.AddPermits(z.Ctx(), 1), "braces")
					_, _, err := s.Permits(z.Ctx())
					z.WantRefusal("Permits", err, "braces")
					if s, ok := s.(*holdfast.PermitSemaphore); ok {
						z.WantRefusal("SetPermits", s.SetPermits(z.Ctx(), 1), "braces")
					}
				}
				h, err := s.Acquire(z.Ctx(), 1)
				z.WantError("Acquire", err, nil)
				wantRefused(twin)
				z.MustUnlock(h)

				// Each expired permit returns to its own semaphore.
				for range 2 {
					open.takeTheOnlyPermit(z, connect(), second, idle)
					wantRefused(s)
					time.Sleep(2 * time.Second)
					wantPermits(z, s, 1, 0)
					open.takeTheOnlyPermit(z, connect(), first)
					wantRefused(twin)
					time.Sleep(2 * time.Second)
				}
			})
		})
	}
}

func TestThePermitsOfADeletedTwinAreNotInherited(t *testing.T) {
	t.Parallel()
	for kind, open := range poolsOfOne {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z := fixture.New(t)
			z.Exec("SET", "orders", 1)
			open.takeTheOnlyPermit(z, z.DirectClient(), "{orders}")
			z.Exec("DEL", "{orders}")
			time.Sleep(2 * time.Second)
			open.takeTheOnlyPermit(z, z.DirectClient(), "orders")
			z.WantNoKeys("{orders}", "*holdfast_user")
		})
	}
}

// Redis has dropped a hold, and the twin has used the set of holders since.
func TestALateRenewalLeavesTheTwinsPermits(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		open := poolsOfOne["Semaphore"]
		s := open(z.Client, "orders", holdfast.WithRenewedLease(30*time.Second))
		h, err := s.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		time.Sleep(3 * time.Second) // the client checks a new hold after a second
		z.Exec("DEL", "holdfast_permits:{orders}")
		z.Exec("SET", "orders", 1)
		open.takeTheOnlyPermit(z, z.DirectClient(), "{orders}")
		z.Await(time.Minute, "the loss", h.Done())
		open.takeTheOnlyPermit(z, z.DirectClient(), "orders")
	})
}

func TestTwinLatchesKeepTheirCounts(t *testing.T) {
	t.Parallel()
	forEachTwin(t, func(z *fixture.Env, connect func() *holdfast.Client, first, second string) {
		l, twin := connect().CountDownLatch(first), connect().CountDownLatch(second)
		wantCount := func(l *holdfast.CountDownLatch, want int) {
			z.Helper()
			if got, err := l.Count(z.Ctx()); got != want || err != nil {
				z.Errorf("Count of %s: got %d, %v, want %d", l.Name(), got, err, want)
			}
		}
		z.WantError("TrySetCount of the twin", errorOf(twin.TrySetCount(z.Ctx(), 1)), nil)
		z.WantError("TrySetCount", errorOf(l.TrySetCount(z.Ctx(), 2)), nil)
		z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "a"), nil)

		z.WantRefusal("CountDownOnce of the twin", twin.CountDownOnce(z.Ctx(), "b"), "braces")
		z.WantError("CountDown of the twin", twin.CountDown(z.Ctx()), nil)
		wantCount(twin, 0)
		z.WantError("Delete of the twin", errorOf(twin.Delete(z.Ctx())), nil)
		z.WantRefusal("TrySetCount of the twin", errorOf(twin.TrySetCount(z.Ctx(), 1)), "braces")

		z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "a"), nil)
		wantCount(l, 1)
		z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "b"), nil)
		wantCount(l, 0)
		z.WantError("TrySetCount of the twin", errorOf(twin.TrySetCount(z.Ctx(), 2)), nil)
		z.WantError("CountDownOnce of the twin", twin.CountDownOnce(z.Ctx(), "a"), nil)
		wantCount(twin, 1)
	})
}

// Java deletes only the count when it opens a latch.
func TestTheWorkNamesOfAnOpenTwinAreNotInherited(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("SET", "orders", 1)
		z.Exec("SET", "{orders}", 2)
		z.WantError("CountDownOnce of the twin", z.Client.CountDownLatch("{orders}").CountDownOnce(z.Ctx(), "a"), nil)
		z.Exec("DEL", "{orders}")
		z.WantError("CountDownOnce", z.Client.CountDownLatch("orders").CountDownOnce(z.Ctx(), "a"), nil)
		z.WantNoKeys("orders")
	})
}

// The other name has an application's number, or a type that shares no key.
func TestANumberUnderTheOtherNameIsNoTwin(t *testing.T) {
	t.Parallel()
	for kind, open := range poolsOfOne {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z := fixture.New(t)
			z.Exec("SET", "{orders}", 7)
			defer z.WantUnchanged("{orders}")()
			for range 2 {
				open.takeTheOnlyPermit(z, z.DirectClient(), "orders")
				time.Sleep(2 * time.Second)
				open.takeTheOnlyPermit(z, z.DirectClient(), "orders")
				z.Exec("DEL", "orders")
				time.Sleep(2 * time.Second)
			}

			l := z.Client.CountDownLatch("{jobs}")
			open.takeTheOnlyPermit(z, z.DirectClient(), "jobs") // before the other name has a number
			z.WantError("TrySetCount", errorOf(l.TrySetCount(z.Ctx(), 3)), nil)
			z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "a"), nil)
			z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "b"), nil)
			time.Sleep(2 * time.Second)
			open.takeTheOnlyPermit(z, z.DirectClient(), "jobs")
		})
	}
}

func TestANumberUnderTheOtherNameFailsNoCallWhileRedisIsOutOfMemory(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("MSET", "run", 2, "{run}", 7, "gpu", 1, "{gpu}", 7)
		z.Exec("CONFIG", "SET", "maxmemory", 1)
		l := z.Client.CountDownLatch("run")
		z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "a"), nil)
		z.WantError("Delete", errorOf(l.Delete(z.Ctx())), nil)
		wantPermits(z, z.Client.Semaphore("gpu"), 1, 0)
	})
}

// Like the documented rules for latches, this one does not permit the name in braces.
func TestALatchKeepsItsTwinOutOfTheACLLog(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("ACL", "SETUSER", "default", "resetkeys", "~run", "~holdfast_*")
		l := z.Client.CountDownLatch("run")
		for range 2 {
			z.WantError("TrySetCount", errorOf(l.TrySetCount(z.Ctx(), 3)), nil)
			z.WantError("CountDownOnce", l.CountDownOnce(z.Ctx(), "a"), nil)
			z.WantError("CountDown", l.CountDown(z.Ctx()), nil)
			z.WantError("Delete", errorOf(l.Delete(z.Ctx())), nil)
		}
		if entries, err := z.Server.Do(z.Ctx(), "ACL", "LOG").Slice(); len(entries) > 0 || err != nil {
			z.Errorf("ACL LOG: got %v, %v, want no entries", entries, err)
		}
	})
}
