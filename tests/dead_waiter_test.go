package tests

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A death is a way for a waiter's process to stop, with the delay that any number of such
// waiters may cause.
type death struct {
	name    string
	delay   time.Duration
	connect func(z *hazard) (c *holdfast.Client, die func())
}

var deaths = []death{
	{"killed", 200 * time.Millisecond, func(z *hazard) (*holdfast.Client, func()) { return z.crashable() }},
	{"frozen", 1300 * time.Millisecond, func(z *hazard) (*holdfast.Client, func()) {
		c, freeze := z.freezable()
		return c, func() { freeze(true) }
	}},
}

// enqueueDoomed queues n waiters of different clients, and returns a function that makes
// them all die.
func (z *hazard) enqueueDoomed(d death, n int, open func(c *holdfast.Client, number int) acquireFunc) (die func()) {
	var all []func()
	for i := range n {
		c, die := d.connect(z)
		z.enqueue(z.Context(), open(c, i))
		all = append(all, die)
	}
	return func() {
		for _, die := range all {
			die()
		}
		time.Sleep(redistest.RoundTrip)
	}
}

// The holder does not know of the queue, so its release publishes only on the shared channel.
func TestDeadWaitersDelayOthersBriefly(t *testing.T) {
	t.Parallel()
	for _, d := range deaths {
		for _, kind := range contendedKinds {
			for _, wait := range []time.Duration{0, 12 * time.Second} {
				redistest.RunVirtual(t, fmt.Sprint(d.name, "/", kind.name, "/", wait), func(t *testing.T) {
					z := newHazard(t)
					h := z.mustAcquire(kind.open(z.direct(), 0))
					var dies []func()
					var live []*waiter
					for range 2 {
						dies = append(dies, z.enqueueDoomed(d, 3, kind.open))
						live = append(live, z.enqueue(z.Context(), kind.open(z.direct(), 0)))
					}
					time.Sleep(wait)
					for _, die := range dies {
						die()
					}
					start := time.Now()
					z.mustUnlock(h)
					for _, w := range live {
						z.acquiresWithin(d.delay, start, w)
					}
				})
			}
		}
	}
}

// The waiters follow a moving queue, so only the release's offers reach them. The dead ones
// have been silent for any time up to the lease of their entries.
func TestDeadWaitersInAMovingQueueDelayOthersBriefly(t *testing.T) {
	t.Parallel()
	for _, d := range deaths {
		for silence := 50 * time.Millisecond; silence < time.Second; silence += 300 * time.Millisecond {
			redistest.RunVirtual(t, fmt.Sprint(d.name, "/", silence), func(t *testing.T) {
				z := newHazard(t)
				plain := contendedKinds[0].open
				h := z.mustLock(z.other)
				var ahead []*waiter
				for range 2 {
					ahead = append(ahead, z.enqueue(z.Context(), plain(z.direct(), 0)))
				}
				die := z.enqueueDoomed(d, 20, plain) // more than are offered a turn at once
				live := z.enqueue(z.Context(), z.lock.Lock)
				z.mustUnlock(h)
				time.Sleep(10 * time.Millisecond)
				die()
				time.Sleep(silence / 2)
				z.gets(0, ahead[0])
				time.Sleep(silence / 2)
				start := time.Now()
				z.gets(0, ahead[1])
				z.acquiresWithin(d.delay, start, live)
			})
		}
	}
}

func TestThousandsOfDeadWaitersExpireTogether(t *testing.T) {
	t.Parallel()
	for channel, delay := range map[string]time.Duration{"killed": 400 * time.Millisecond, "frozen": deaths[1].delay} {
		redistest.RunVirtual(t, channel, func(t *testing.T) {
			z := newHazard(t)
			sub := z.dial(z.server.Addr()).Subscribe(z.ctx(), "frozen")
			defer sub.Close()
			h := z.mustLock(z.other)
			order, timeouts := []any{"ZADD", keys.AdvisoryQueue("orders")}, []any{"ZADD", keys.AdvisoryTimeouts("orders")}
			for i := range 3000 {
				entry := fmt.Sprintf("%d/%d/%s", advisory.Exclusive, i, channel)
				order = append(order, i+1, entry)
				timeouts = append(timeouts, time.Now().Add(advisory.RestLease).UnixMilli(), entry)
			}
			z.redis(order...)
			z.redis(timeouts...)
			live := z.enqueue(z.ctx(), z.lock.Lock)
			start := time.Now()
			z.mustUnlock(h)
			z.acquiresWithin(delay, start, live)
		})
	}
}

// The dead waiter reserves the rest of a lock that stays partly held. A writer has also left
// its mark.
func TestADeadWaitersReservationEndsQuickly(t *testing.T) {
	t.Parallel()
	for _, d := range deaths {
		for _, kind := range contendedKinds[3:] {
			for _, wait := range []time.Duration{0, 8 * time.Second} {
				redistest.RunVirtual(t, fmt.Sprint(d.name, "/", kind.name, "/", wait), func(t *testing.T) {
					z := newHazard(t)
					z.mustAcquire(kind.open(z.direct(), 2))
					die := z.enqueueDoomed(d, 3, func(c *holdfast.Client, _ int) acquireFunc { return kind.open(c, 0) })
					time.Sleep(wait)
					die()
					z.acquiresWithin(d.delay, time.Now(), z.start(kind.open(z.direct(), 2)))
				})
			}
		}
	}
}

// A subscriber to a pattern receives every offer, so Redis cannot tell that a waiter is gone.
func TestKilledWaitersCountAsFrozenIfAPatternIsSubscribed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		sub := z.dial(z.server.Addr()).PSubscribe(context.Background(), "*")
		defer sub.Close()
		h := z.mustLock(z.other)
		die := z.enqueueDoomed(deaths[0], 3, contendedKinds[0].open)
		live := z.enqueue(z.ctx(), z.lock.Lock)
		die()
		start := time.Now()
		z.mustUnlock(h)
		z.acquiresWithin(deaths[1].delay, start, live)
	})
}

// The offer reaches nobody, but the waiter is alive.
func TestAWaiterThatIsResubscribingKeepsItsPlace(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		h := z.mustLock(z.other)
		reconnecting := z.enqueue(z.ctx(), z.lock.Lock)
		var others []*waiter
		for range 2 {
			others = append(others, z.enqueue(z.ctx(), z.direct().RLock("orders").Lock))
		}
		z.want("Refuse", z.proxy.Refuse(true), nil)
		z.proxy.KillAll()
		time.Sleep(10 * time.Millisecond)
		z.mustUnlock(h)
		z.waitFor(200*time.Millisecond, "the second waiter acquires", others[0].done)
		z.want("Refuse", z.proxy.Refuse(false), nil)
		redistest.Eventually(z, patience, "the first waiter rejoins", func() bool { return z.queueLength() == 2 })
		for _, w := range []*waiter{others[0], reconnecting, others[1]} {
			z.gets(time.Second, w)
		}
	})
}
