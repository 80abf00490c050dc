package waiting

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A failureMode is a way for a waiter's process to stop. delay is the most that any
// number of such waiters may delay a live one.
type failureMode struct {
	name    string
	delay   time.Duration
	connect func(z *fixture.Env) (c *holdfast.Client, die func())
}

var (
	killed = failureMode{"killed", 200 * time.Millisecond, func(z *fixture.Env) (*holdfast.Client, func()) {
		return z.CrashableClient()
	}}
	frozen = failureMode{"frozen", 1300 * time.Millisecond, func(z *fixture.Env) (*holdfast.Client, func()) {
		c, freeze := freezableClient(z)
		return c, func() { freeze(true) }
	}}
	failureModes = []failureMode{killed, frozen}
)

// enqueueFailing queues n waiters of different clients, and returns a function that makes
// them all fail in the given mode.
func enqueueFailing(z *fixture.Env, mode failureMode, n int, open func(c *holdfast.Client, number int) fixture.AcquireFunc) (die func()) {
	var all []func()
	for i := range n {
		c, die := mode.connect(z)
		z.Enqueue(z.Context(), open(c, i))
		all = append(all, die)
	}
	return func() {
		for _, die := range all {
			die()
		}
		time.Sleep(redistest.RoundTrip)
	}
}

// Three dead waiters precede each of two live ones, and delay them by at most the bound
// of their failure mode. The holder does not know of the queue, so its release publishes
// only on the shared channel.
func TestDeadWaitersDelayOthersBriefly(t *testing.T) {
	redistest.QuickRows(t, ".*/plain/.*")
	t.Parallel()
	for _, mode := range failureModes {
		for _, kind := range contendedKinds {
			for _, wait := range []time.Duration{0, 12 * time.Second} {
				redistest.RunVirtual(t, fmt.Sprint(mode.name, "/", kind.name, "/", wait), func(t *testing.T) {
					z := fixture.New(t)
					h := z.MustAcquire(kind.open(z.DirectClient(), 0))
					var dies []func()
					var live []*fixture.Waiter
					for range 2 {
						dies = append(dies, enqueueFailing(z, mode, 3, kind.open))
						live = append(live, z.Enqueue(z.Context(), kind.open(z.DirectClient(), 0)))
					}
					time.Sleep(wait)
					for _, die := range dies {
						die()
					}
					start := time.Now()
					z.MustUnlock(h)
					for _, w := range live {
						z.AcquiresWithin(mode.delay, start, w)
					}
				})
			}
		}
	}
}

// In a moving queue, waiters are woken only by the offers of a release. Twenty dead
// waiters delay a live one only briefly, however much of the lease of their entries is
// left.
func TestDeadWaitersInAMovingQueueDelayOthersBriefly(t *testing.T) {
	redistest.QuickRows(t, ".*/950ms")
	t.Parallel()
	for _, mode := range failureModes {
		for deadFor := 50 * time.Millisecond; deadFor < time.Second; deadFor += 300 * time.Millisecond {
			redistest.RunVirtual(t, fmt.Sprint(mode.name, "/", deadFor), func(t *testing.T) {
				z := fixture.New(t)
				plain := contendedKinds[0].open
				h := z.MustLock(z.Other)
				var ahead []*fixture.Waiter
				for range 2 {
					ahead = append(ahead, z.Enqueue(z.Context(), plain(z.DirectClient(), 0)))
				}
				die := enqueueFailing(z, mode, 20, plain) // more than are offered a turn together
				live := z.Enqueue(z.Context(), z.Lock.Lock)
				z.MustUnlock(h)
				time.Sleep(10 * time.Millisecond)
				die()
				time.Sleep(deadFor / 2)
				z.AwaitAndUnlock(0, ahead[0])
				time.Sleep(deadFor / 2)
				start := time.Now()
				z.AwaitAndUnlock(0, ahead[1])
				z.AcquiresWithin(mode.delay, start, live)
			})
		}
	}
}

// The delay does not grow with the number of dead waiters. The entries of frozen waiters
// name a channel that has a subscriber, and those of killed waiters one that has none.
func TestThousandsOfDeadWaitersExpireTogether(t *testing.T) {
	t.Parallel()
	for channel, delay := range map[string]time.Duration{"killed": 400 * time.Millisecond, "frozen": frozen.delay} {
		redistest.RunVirtual(t, channel, func(t *testing.T) {
			z := fixture.New(t)
			sub := z.Dial(z.Server.Addr()).Subscribe(z.Ctx(), "frozen")
			defer sub.Close()
			h := z.MustLock(z.Other)
			order, timeouts := []any{"ZADD", keys.AdvisoryQueue("orders")}, []any{"ZADD", keys.AdvisoryTimeouts("orders")}
			for i := range 3000 {
				entry := fmt.Sprintf("%d/%d/%s", advisory.Exclusive, i, channel)
				order = append(order, i+1, entry)
				timeouts = append(timeouts, time.Now().Add(advisory.RestLease).UnixMilli(), entry)
			}
			z.Exec(order...)
			z.Exec(timeouts...)
			live := z.Enqueue(z.Ctx(), z.Lock.Lock)
			start := time.Now()
			z.MustUnlock(h)
			z.AcquiresWithin(delay, start, live)
		})
	}
}

// Dead waiters have reserved the rest of a lock that stays partly held, and a writer has
// also left its mark. A small request must not wait for either to expire, and acquires
// within the delay of their failure mode.
func TestADeadWaitersReservationEndsQuickly(t *testing.T) {
	redistest.QuickRows(t, ".*/(semaphore|read_and_write)/0s|frozen/semaphore/8s")
	t.Parallel()
	for _, mode := range failureModes {
		for _, kind := range sharedKinds {
			for _, wait := range []time.Duration{0, 8 * time.Second} {
				redistest.RunVirtual(t, fmt.Sprint(mode.name, "/", kind.name, "/", wait), func(t *testing.T) {
					z := fixture.New(t)
					z.MustAcquire(kind.open(z.DirectClient(), 2))
					die := enqueueFailing(z, mode, 3, func(c *holdfast.Client, _ int) fixture.AcquireFunc { return kind.open(c, 0) })
					time.Sleep(wait)
					die()
					z.AcquiresWithin(mode.delay, time.Now(), z.StartAcquire(kind.open(z.DirectClient(), 2)))
				})
			}
		}
	}
}

// A subscriber to a pattern receives every offer, so Redis cannot detect that a waiter
// has disconnected. Killed waiters then cause the longer delay of frozen ones.
func TestKilledWaitersCountAsFrozenIfAPatternIsSubscribed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		sub := z.Dial(z.Server.Addr()).PSubscribe(context.Background(), "*")
		defer sub.Close()
		h := z.MustLock(z.Other)
		die := enqueueFailing(z, killed, 3, contendedKinds[0].open)
		live := z.Enqueue(z.Ctx(), z.Lock.Lock)
		die()
		start := time.Now()
		z.MustUnlock(h)
		z.AcquiresWithin(frozen.delay, start, live)
	})
}

// The first waiter is disconnected when its turn is offered, so the second one acquires.
// After reconnecting, it rejoins the queue ahead of the third.
func TestAWaiterThatIsResubscribingKeepsItsPlace(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		reconnecting := z.Enqueue(z.Ctx(), z.Lock.Lock)
		var others []*fixture.Waiter
		for range 2 {
			others = append(others, z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock))
		}
		z.WantError("Refuse", z.Proxy.Refuse(true), nil)
		z.Proxy.KillAll()
		time.Sleep(10 * time.Millisecond)
		z.MustUnlock(h)
		z.Await(200*time.Millisecond, "the second waiter acquires", others[0].Done)
		z.WantError("Refuse", z.Proxy.Refuse(false), nil)
		redistest.Eventually(z, fixture.Timeout, "the first waiter rejoins", func() bool { return z.QueueLength() == 2 })
		for _, w := range []*fixture.Waiter{others[0], reconnecting, others[1]} {
			z.AwaitAndUnlock(time.Second, w)
		}
	})
}

// The head's entry has a long lease, and keeps it if an older waiter displaces it. Eight
// dead waiters with such leases delay a live one no more than a single frozen waiter.
func TestDeadFormerHeadsExpireTogether(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		for i := range 8 {
			entry := fmt.Sprintf("4294967296/%d/dead", i)
			z.Exec("ZADD", keys.AdvisoryQueue("orders"), i, entry)
			z.Exec("ZADD", keys.AdvisoryTimeouts("orders"), time.Now().Add(6*time.Second).UnixMilli(), entry)
		}
		live := z.Enqueue(z.Ctx(), z.Lock.Lock)
		start := time.Now()
		z.MustUnlock(h)
		z.AcquiresWithin(1300*time.Millisecond, start, live)
	})
}

// If all waiters have crashed and no later operation removes their entries, the queue's
// keys expire.
func TestTheQueueOfDeadWaitersExpires(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		for range 2 {
			c, crash := z.CrashableClient()
			z.Enqueue(z.Ctx(), c.RLock("orders").Lock)
			crash()
		}
		z.MustUnlock(h)
		z.MustUnlock(z.MustLock(z.Lock, holdfast.WithWait(0))) // a single attempt ignores the queue
		time.Sleep(advisory.RestLease + 100*time.Millisecond)
		if left := z.Server.Do(z.Ctx(), "KEYS", "*orders*").Val(); len(left.([]any)) > 0 {
			t.Errorf("got keys %v, want none", left)
		}
	})
}
