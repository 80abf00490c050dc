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

// A death is a way for a waiter's process to stop, with the delay that any number of such
// waiters may cause.
type death struct {
	name    string
	delay   time.Duration
	connect func(z *fixture.Env) (c *holdfast.Client, die func())
}

var deaths = []death{
	{"killed", 200 * time.Millisecond, func(z *fixture.Env) (*holdfast.Client, func()) { return z.CrashableClient() }},
	{"frozen", 1300 * time.Millisecond, func(z *fixture.Env) (*holdfast.Client, func()) {
		c, freeze := freezable(z)
		return c, func() { freeze(true) }
	}},
}

// enqueueDoomed queues n waiters of different clients, and returns a function that makes
// them all die.
func enqueueDoomed(z *fixture.Env, d death, n int, open func(c *holdfast.Client, number int) fixture.AcquireFunc) (die func()) {
	var all []func()
	for i := range n {
		c, die := d.connect(z)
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

// The holder does not know of the queue, so its release publishes only on the shared channel.
func TestDeadWaitersDelayOthersBriefly(t *testing.T) {
	t.Parallel()
	for _, d := range deaths {
		for _, kind := range contendedKinds {
			for _, wait := range []time.Duration{0, 12 * time.Second} {
				redistest.RunVirtual(t, fmt.Sprint(d.name, "/", kind.name, "/", wait), func(t *testing.T) {
					z := fixture.New(t)
					h := z.MustAcquire(kind.open(z.DirectClient(), 0))
					var dies []func()
					var live []*fixture.Waiter
					for range 2 {
						dies = append(dies, enqueueDoomed(z, d, 3, kind.open))
						live = append(live, z.Enqueue(z.Context(), kind.open(z.DirectClient(), 0)))
					}
					time.Sleep(wait)
					for _, die := range dies {
						die()
					}
					start := time.Now()
					z.MustUnlock(h)
					for _, w := range live {
						z.AcquiresWithin(d.delay, start, w)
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
				z := fixture.New(t)
				plain := contendedKinds[0].open
				h := z.MustLock(z.Other)
				var ahead []*fixture.Waiter
				for range 2 {
					ahead = append(ahead, z.Enqueue(z.Context(), plain(z.DirectClient(), 0)))
				}
				die := enqueueDoomed(z, d, 20, plain) // more than are offered a turn at once
				live := z.Enqueue(z.Context(), z.Lock.Lock)
				z.MustUnlock(h)
				time.Sleep(10 * time.Millisecond)
				die()
				time.Sleep(silence / 2)
				z.AwaitAndUnlock(0, ahead[0])
				time.Sleep(silence / 2)
				start := time.Now()
				z.AwaitAndUnlock(0, ahead[1])
				z.AcquiresWithin(d.delay, start, live)
			})
		}
	}
}

func TestThousandsOfDeadWaitersExpireTogether(t *testing.T) {
	t.Parallel()
	for channel, delay := range map[string]time.Duration{"killed": 400 * time.Millisecond, "frozen": deaths[1].delay} {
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

// The dead waiter reserves the rest of a lock that stays partly held. A writer has also left
// its mark.
func TestADeadWaitersReservationEndsQuickly(t *testing.T) {
	t.Parallel()
	for _, d := range deaths {
		for _, kind := range contendedKinds[3:] {
			for _, wait := range []time.Duration{0, 8 * time.Second} {
				redistest.RunVirtual(t, fmt.Sprint(d.name, "/", kind.name, "/", wait), func(t *testing.T) {
					z := fixture.New(t)
					z.MustAcquire(kind.open(z.DirectClient(), 2))
					die := enqueueDoomed(z, d, 3, func(c *holdfast.Client, _ int) fixture.AcquireFunc { return kind.open(c, 0) })
					time.Sleep(wait)
					die()
					z.AcquiresWithin(d.delay, time.Now(), z.StartAcquire(kind.open(z.DirectClient(), 2)))
				})
			}
		}
	}
}

// A subscriber to a pattern receives every offer, so Redis cannot tell that a waiter is gone.
func TestKilledWaitersCountAsFrozenIfAPatternIsSubscribed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		sub := z.Dial(z.Server.Addr()).PSubscribe(context.Background(), "*")
		defer sub.Close()
		h := z.MustLock(z.Other)
		die := enqueueDoomed(z, deaths[0], 3, contendedKinds[0].open)
		live := z.Enqueue(z.Ctx(), z.Lock.Lock)
		die()
		start := time.Now()
		z.MustUnlock(h)
		z.AcquiresWithin(deaths[1].delay, start, live)
	})
}

// The offer reaches nobody, but the waiter is alive.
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
