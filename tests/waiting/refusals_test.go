package waiting

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantCause checks the errors of a single attempt, of the first waiter, and of the waiters
// behind it, one of which ends with its context.
func wantCause(z *fixture.Env, acquire fixture.AcquireFunc, cause string) {
	z.Helper()
	var calls []*fixture.Waiter
	for _, wait := range []time.Duration{0, 7 * time.Second, time.Second} {
		calls = append(calls, z.StartAcquire(acquire, holdfast.WithWait(wait)))
		time.Sleep(10 * time.Millisecond)
	}
	calls = append(calls, z.StartAcquire(func(ctx context.Context, _ ...holdfast.AcquireOption) (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
		defer cancel()
		return acquire(ctx)
	}))
	for i, w := range calls {
		<-w.Done
		if z.WantError("Lock", w.Err, holdfast.ErrNotAcquired); !strings.Contains(w.Err.Error(), cause) {
			z.Errorf("call %d: got %q, want it to contain %q", i, w.Err, cause)
		}
	}
}

func TestARefusalNamesAKeyWithoutATTL(t *testing.T) {
	forEachType(t, append([]string{"plain", "fenced", "read", "write"}, compositeTypes...), func(z *fixture.Env, kind string) {
		for db := range 3 {
			rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.DB = db })
			z.WantError("HSET", rdb.HSet(z.Ctx(), "orders", fixture.JavaOwner, 1).Err(), nil)
		}
		p := newProcess(z, 0)
		wantCause(z, p.open(kind), "the key has no TTL")
		wantCause(z, p.open(kind, pollsHourly), "the key has no TTL")
	})
}

func TestARefusalNamesTheWaitersAheadInAFairQueue(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("RPUSH", "redisson_lock_queue:{orders}", "dead:1")
		z.Exec("ZADD", "redisson_lock_timeout:{orders}", z.RDB.Time(z.Ctx()).Val().Add(15*time.Second).UnixMilli(), "dead:1")
		wantCause(z, z.Client.FairLock("orders").Lock, "other waiters were ahead")
	})
}

func TestARefusalNamesASemaphoreThatIsTooSmallOrUnset(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		two := holdfast.WithInitialPermits(2)
		wantCause(z, fixture.AcquirePermits(z.Client.Semaphore("a", two).Acquire, 5), "fewer permits in total")
		wantCause(z, fixture.AcquirePermits(z.Client.PermitSemaphore("b", two).Acquire, 5), "fewer permits in total")
		wantCause(z, fixture.AcquirePermits(z.Client.Semaphore("c").Acquire, 1), "permits have not been set")
	})
}

func TestARefusalNamesAWaitingWriter(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		reader := z.MustAcquire(newProcess(z, 0).open("read"))
		writer := startCalls(z, 1, newProcess(z, 0).open("write"))
		_, err := newProcess(z, 0).open("read")(z.Ctx(), holdfast.WithWait(100*time.Millisecond))
		if err == nil || !strings.Contains(err.Error(), "a waiting writer") {
			z.Errorf("got %v, want the writer named", err)
		}
		z.MustUnlock(reader)
		wantAllAcquire(z, writer)
	})
}

func TestARefusalForgetsACauseThatHasEnded(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("HSET", "orders", fixture.JavaOwner, 1)
		calls := startCalls(z, 2, z.Client.RLock("orders").Lock)
		z.Exec("EXPIRE", "orders", 60)
		for _, w := range calls {
			<-w.Done
			if z.WantError("Lock", w.Err, holdfast.ErrNotAcquired); !strings.Contains(w.Err.Error(), "may renew its lease") {
				z.Errorf("got %q, want the holder's lease", w.Err)
			}
		}
	})
}
