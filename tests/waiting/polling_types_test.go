package waiting

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestCompositeLocksPollWherePubSubIsForbidden(t *testing.T) {
	forEachType(t, compositeTypes, func(z *fixture.Env, kind string) {
		z.Exec("ACL", "SETUSER", "default", "-@pubsub", "resetchannels")
		polling := holdfast.WithPolling(pauses(100, 200*time.Millisecond))
		holder := occupy(z, kind, polling)
		calls := startCalls(z, 4, newProcess(z, 0).open(kind, polling))
		time.Sleep(3 * time.Second)
		z.MustUnlock(holder)
		wantAllAcquire(z, calls)
		for command := range z.Proxy.Seen() {
			if strings.HasSuffix(command, "SUBSCRIBE") {
				z.Errorf("got %s, want no subscription", command)
			}
		}
	})
}

func TestACompositeLockEndsWithItsPollingPolicy(t *testing.T) {
	forEachType(t, compositeTypes, func(z *fixture.Env, kind string) {
		occupy(z, kind)
		acquire := newProcess(z, 0).open(kind, holdfast.WithPolling(pauses(2, time.Second)))
		start := time.Now()
		wantFailure(z, startCalls(z, 1, acquire)[0], holdfast.ErrNotAcquired, start, 2*time.Second, 2*time.Second+4*time.Millisecond)
	})
}

// A multi lock polls only for the members that have the option. A quorum lock polls if any
// member has it.
func TestCompositeLocksWithOnePollingMember(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		occupy(z, "quorum")
		c, polling := newProcess(z, 0).clients, holdfast.WithPolling(pauses(1, 100*time.Millisecond))
		for lock, want := range map[holdfast.Lock]time.Duration{
			c[0].MultiLock(c[0].RLock("orders", polling), c[0].FairLock("users")):                   100 * time.Millisecond,
			c[0].MultiLock(c[0].RLock("orders"), c[0].RLock("free", polling)):                       time.Second,
			c[0].RedLock(c[0].RLock("orders"), c[1].RLock("orders"), c[2].RLock("orders", polling)): 100 * time.Millisecond,
		} {
			w := z.StartAcquire(lock.Lock, holdfast.WithWait(time.Second))
			wantFailure(z, w, holdfast.ErrNotAcquired, time.Now(), want, 2*want)
		}
	})
}

var pollsHourly = holdfast.WithPolling(pauses(1, time.Hour))

func TestAPollingCallMakesALastAttempt(t *testing.T) {
	forEachType(t, pollingTypes, func(z *fixture.Env, kind string) {
		holder, acquire := occupy(z, kind), newProcess(z, 20*time.Millisecond).open(kind, pollsHourly)
		wait := holdfast.WithWait(time.Second)
		wantFailure(z, z.StartAcquire(acquire, wait), holdfast.ErrNotAcquired, time.Now(), time.Second, 1100*time.Millisecond)
		w := z.StartAcquire(acquire, wait, holdfast.WithLease(time.Minute))
		time.Sleep(800 * time.Millisecond)
		z.MustUnlock(holder)
		z.AwaitAndUnlock(200*time.Millisecond, w)
	})
}

// The deadline of the context also ends the work, so a last attempt would waste a turn.
func TestAPollingCallMakesNoLastAttemptBeforeItsContextEnds(t *testing.T) {
	forEachType(t, pollingTypes, func(z *fixture.Env, kind string) {
		acquire := newProcess(z, 0).open(kind, pollsHourly)
		for _, call := range []struct {
			opts []holdfast.AcquireOption
			want error
		}{
			{nil, holdfast.ErrNotAcquired},
			{[]holdfast.AcquireOption{holdfast.WithWait(time.Second)}, holdfast.ErrNotAcquired},
			{[]holdfast.AcquireOption{holdfast.WithWait(500 * time.Millisecond)}, nil},
		} {
			holder := occupy(z, kind)
			time.AfterFunc(400*time.Millisecond, func() { _ = holder.Unlock(z.Ctx()) })
			ctx, cancel := context.WithTimeout(z.Ctx(), time.Second)
			_, err := acquire(ctx, call.opts...)
			cancel()
			z.WantError("Lock", err, call.want)
		}
	})
}

func TestAPollingLatchWaiterMakesALastRead(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		latch := z.Client.CountDownLatch("ready", pollsHourly)
		_, err := latch.TrySetCount(z.Ctx(), 1)
		z.WantError("TrySetCount", err, nil)
		ctx, cancel := context.WithTimeout(z.Ctx(), time.Second)
		defer cancel()
		time.AfterFunc(900*time.Millisecond, func() { _, _ = latch.Delete(ctx) })
		z.WantError("Wait", latch.Wait(ctx), nil)
	})
}

// The last attempt has only a few milliseconds, so a missing reply proves no outage.
func TestAnUnansweredLastPollStillReportsABusyLock(t *testing.T) {
	forEachType(t, []string{"plain", "multi", "quorum"}, func(z *fixture.Env, kind string) {
		occupy(z, kind)
		start, w := time.Now(), startCalls(z, 1, newProcess(z, 0).open(kind, pollsHourly))[0]
		time.Sleep(19 * time.Second)
		z.Proxy.BlackHole(true)
		defer z.Proxy.BlackHole(false)
		wantFailure(z, w, holdfast.ErrNotAcquired, start, 20*time.Second, 21*time.Second)
	})
}
