package observe

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

func TestObserversOfOneLockShareTheirReads(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var all []*locktest.Observer
		for range 100 {
			all = append(all, locktest.Observe(z.T, z.Client.RLock("orders")))
		}
		time.Sleep(promptly)
		sent := trafficDuring(z, func() {
			h := z.MustLock(openPlain(z.DirectClient(), "value"))
			for _, o := range all {
				o.Want(promptly, nil, "")
				o.Want(promptly, h, "value")
			}
			time.Sleep(20 * time.Second)
		})
		if got := sent.reads.Load(); got != 5 {
			z.Errorf("got %d reads in 20 s, want one for the change and one every 5 s", got)
		}
	})
}

// The reads of 500 locks are batched like the checks of waiters, and do not fetch a value
// that is already known.
func TestIdleObserversShareRequestsAcrossLocks(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const names = 500
		holder := z.DirectClient(fixture.WithoutClientInfo)
		for i := range names {
			z.MustLock(holder.RLock(fmt.Sprint("job:", i), holdfast.WithValue("value")), holdfast.WithLease(time.Hour))
			locktest.Observe(z.T, z.Client.RLock(fmt.Sprint("job:", i)))
		}
		time.Sleep(2 * period)
		fetched := z.CommandCount("hkeys")
		sent := trafficDuring(z, func() { time.Sleep(10 * time.Second) })
		if reads, requests := sent.reads.Load(), sent.requests.Load(); reads != 2*names || requests > 2*names/100 {
			z.Errorf("got %d reads in %d requests, want %d in batches of 100", reads, requests, 2*names)
		}
		if got := z.CommandCount("hkeys") - fetched; got > 0 {
			z.Errorf("got %d reads of a value, want none", got)
		}
	})
}

func TestANotificationDoesNotWaitForPeriodicReads(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		o := observe(z, z.Lock, nil, "")
		arrived, gate := make(chan struct{}), make(chan struct{})
		defer close(gate)
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			if !c.Runs("value.read") {
				return faultproxy.Pass
			}
			select {
			case arrived <- struct{}{}:
				return faultproxy.Gate(gate)
			default:
				return faultproxy.Pass
			}
		})
		z.Await(period, "a periodic read", arrived)
		o.Want(promptly, z.MustLock(openPlain(z.DirectClient(), "value")), "value")
	})
}

// The lock changes hands about 500 times a second.
func TestAnObserverPollsABusyLockUntilItCalmsDown(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		o, l := observe(z, z.Lock, nil, ""), openPlain(z.DirectClient(), "value")
		churn := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); {
				z.WantError("Do", l.Do(z.Ctx(), func(context.Context) error {
					time.Sleep(2 * time.Millisecond)
					return nil
				}), nil)
				for len(o.Holders) > 0 {
					<-o.Holders
				}
			}
		}
		churn(200 * time.Millisecond)
		sent := trafficDuring(z, func() { churn(2 * time.Second) })
		if got, subscribers := sent.requests.Load(), z.Subscribers(); got > 2*40 || subscribers > 0 {
			z.Errorf("got %d requests in 2 s and %d subscribers, want 40 a second and none", got, subscribers)
		}
		h := z.MustLock(l)
		for o.Next(25*time.Millisecond+promptly).Owner != h.Owner() {
		}

		time.Sleep(2 * time.Second)
		if got := trafficDuring(z, func() { time.Sleep(5 * time.Second) }).requests.Load(); got != 1 {
			z.Errorf("got %d requests in 5 s after the lock had calmed down, want 1", got)
		}
		z.MustUnlock(h)
		o.Want(promptly, nil, "")
	})
}

// A multi lock releases its members with the batch variant of the script.
func TestAnObserverDoesNotMakeALockContended(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		c := z.DirectClient()
		l := open(c, "")
		observe(z, open(z.Client, ""), nil, "")
		commands := z.Server.Monitor(z)
		for _, held := range []holdfast.Lock{l, c.MultiLock(l, c.RLock("stock")), l} {
			z.MustUnlock(z.MustLock(held))
		}
		if all := strings.Join(commands(), "\n"); strings.Contains(all, "advisory") {
			z.Errorf("got these commands, want none for the advisory queue:\n%s", all)
		}
	})
}

// A client that both observes and waits still counts as a waiter, so the holder learns
// from its release that the lock is contended, and queues for its next turn.
func TestAWaiterAmongObserversMakesALockContended(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Other)
		observe(z, z.Lock, h, "")
		w := z.StartAcquire(z.Lock.Lock)
		time.Sleep(promptly)
		z.MustUnlock(h)
		z.AwaitAndUnlock(promptly, w)
		commands := z.Server.Monitor(z)
		z.MustUnlock(z.MustLock(z.Other))
		if all := strings.Join(commands(), "\n"); !strings.Contains(all, "advisory") {
			z.Errorf("got these commands, want them to use the advisory queue:\n%s", all)
		}
	})
}
