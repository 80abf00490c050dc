package observe

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// Several clients have several callers, with equal, different and no values, so that the
// lock passes by release and by local handoff.
func TestEveryContendingHolderIsReportedWithItsOwnValue(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		reader := open(z.DirectClient(), "")
		var callers sync.WaitGroup
		for i, c := range z.Clients(2) {
			for _, value := range []string{"", "same", "same", fmt.Sprint("client ", i)} {
				callers.Go(func() {
					for range 10 {
						h, err := open(c, value).Lock(z.Ctx())
						if z.WantError("Lock", err, nil); err == nil {
							locktest.WantHolder(z.T, reader, h, value)
							z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
						}
					}
				})
			}
		}
		callers.Wait()
		z.WantNoKeys(valueKey)
	})
}

func TestALocalHandoffRequiresAnEqualValue(t *testing.T) {
	t.Parallel()
	for value, wantHandoff := range map[string]bool{"first": true, "second": false, "": false} {
		redistest.RunVirtual(t, "to "+value, func(t *testing.T) {
			z := fixture.New(t)
			blocker := z.MustLock(z.Other)
			first := z.StartAcquire(openPlain(z.Client, "first").Lock)
			time.Sleep(promptly)
			second := z.StartAcquire(openPlain(z.Client, value).Lock)
			time.Sleep(promptly)
			z.MustUnlock(blocker)
			z.Await(0, "the first caller acquires", first.Done)
			z.MustUnlock(first.Hold)
			z.Await(0, "the second caller acquires", second.Done)
			if got := first.Hold.Owner() == second.Hold.Owner(); got != wantHandoff {
				z.Errorf("got a handoff: %v, want %v", got, wantHandoff)
			}
			locktest.WantHolder(t, z.Other, second.Hold, value)
		})
	}
}

func TestALostAcquireOrReleaseLeavesNoValue(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, loss faultproxy.Decision, _ bool) {
		l := openPlain(z.Client, "value")
		z.InjectFault(loss)
		h := z.MustLock(l)
		locktest.WantHolder(z.T, z.Other, h, "value")
		z.InjectFault(loss)
		z.MustUnlock(h)
		z.WantNoKeys("orders*")

		z.InjectFaults("rlock.acquire", loss)
		_, err := l.TryLock(z.Ctx(), time.Second, 0)
		z.WantError("TryLock", err, holdfast.ErrUnavailable)
		time.Sleep(2 * time.Second) // the rollback
		z.WantNoKeys("orders*")
	})
}

// The former holder's renewal and release reach Redis after the next holder's acquire.
func TestAFormerHolderDoesNotAffectTheNextValue(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		former := z.MustLock(open(z.Client, "former"))
		z.Exec("DEL", "orders")
		l := open(z.DirectClient(), "next")
		next := z.MustLock(l)
		if n, err := z.Server.Do(z.Ctx(), "HLEN", valueKey).Int(); n != 1 {
			z.Errorf("got %d values, %v, want only the holder's", n, err)
		}
		z.WantError("Unlock", former.Unlock(z.Ctx()), holdfast.ErrLost)
		locktest.WantHolder(z.T, l, next, "next")
	})
}

func TestAValueLastsAsLongAsItsLock(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		c, crash := z.CrashableClient()
		h := z.MustLock(open(c, "value"), holdfast.WithLease(time.Second))
		z.WantError("Extend", h.Extend(z.Ctx(), 2*time.Second), nil)
		time.Sleep(1500 * time.Millisecond)
		locktest.WantHolder(z.T, open(z.Client, ""), h, "value")

		reenter(z, h, open(c, ""), holdfast.WithLease(3*time.Second))
		crash()
		time.Sleep(3*time.Second - promptly)
		locktest.WantHolder(z.T, open(z.Client, ""), h, "value")
		time.Sleep(promptly + time.Millisecond)
		z.WantNoKeys("orders*")
	})
}

func TestARenewalRestoresAnEvictedValue(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		h := z.MustLock(open(z.DirectClient(), "value"))
		z.Exec("DEL", valueKey)
		observe(z, open(z.Client, ""), h, "").Want(10*time.Second, h, "value")
	})
}

func TestAMinimumHoldTimeHasNoValue(t *testing.T) {
	fixture.ForEachSingleKind(t, func(z *fixture.Env, kind fixture.SingleKind) {
		h := z.MustLock(kind.Lock(z.Client, "orders", holdfast.WithValue("value")), holdfast.WithMinHold(time.Second))
		o := observe(z, z.Other, h, "value")
		z.MustUnlock(h)
		if got := o.Next(promptly); got.Owner == "" || got.Value != "" {
			z.Errorf("got %q, want a placeholder without a value", got)
		}
		z.WantNoKeys(valueKey)
		o.Want(time.Second, nil, "")
	})
}

// The first member is acquired and rolled back within one script call.
func TestAMultiLockThatFindsAMemberBusyLeavesNoValue(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		for _, name := range []string{"a", "b", "c", "z"} { // one of them follows "orders" in the order of members
			busy := z.MustLock(z.DirectClient().RLock(name))
			_, err := z.Client.MultiLock(open(z.Client, "value"), z.Client.RLock(name)).TryLock(z.Ctx(), 0, 0)
			z.WantError("TryLock", err, holdfast.ErrNotAcquired)
			z.WantNoKeys("orders*")
			z.MustUnlock(busy)
		}
	})
}

func TestAWritersValueEndsWithADowngrade(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		rw := z.Client.ReadWriteLock("orders", holdfast.WithValue("writer"))
		write := z.MustLock(rw.WriteLock())
		read := reenter(z, write, rw.ReadLock())
		o := observe(z, rw.WriteLock(), write, "writer")
		if freed, err := rw.ReadLock().ForceUnlock(z.Ctx()); freed || err != nil {
			z.Errorf("ForceUnlock of the read lock: got %v, %v, want false", freed, err)
		}
		locktest.WantHolder(z.T, rw.WriteLock(), write, "writer")
		z.MustUnlock(write)
		o.Want(promptly, nil, "")
		z.WantNoKeys(valueKey)
		z.MustUnlock(read)
	})
}

func TestTypesWithoutASingleHolderRefuseAValue(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		value := holdfast.WithValue("value")
		_, err := z.Client.Semaphore("orders", value).Acquire(z.Ctx(), 1)
		z.WantRefusal("a semaphore", err, "WithValue", "no single holder")
		_, err = z.Client.PermitSemaphore("orders", value).Acquire(z.Ctx(), 1)
		z.WantRefusal("a permit semaphore", err, "WithValue", "no single holder")
		z.WantRefusal("a latch", z.Client.CountDownLatch("orders", value).Wait(z.Ctx()), "WithValue", "no single holder")
		_, err = holdfast.HolderOf(z.Ctx(), z.Client.ReadWriteLock("orders").ReadLock())
		z.WantRefusal("a read lock", err, "no single holder")
	})
}

func TestALockWithoutAValueNeverAccessesTheValuesKey(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		commands := z.Server.Monitor(z)
		z.WantError("Do", open(z.Client, "").Do(z.Ctx(), func(context.Context) error {
			time.Sleep(11 * time.Second) // a renewal
			return nil
		}), nil)
		if all := strings.Join(commands(), "\n"); strings.Contains(all, valueKey) || strings.Contains(all, `"value.`) {
			z.Errorf("got these commands, want none for a value:\n%s", all)
		}
	})
}
