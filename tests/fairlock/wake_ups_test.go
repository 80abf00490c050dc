package fairlock

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The waiter's pub/sub connection silently drops the release message. The waiter learns
// that the lock is free from the next renewal of its entry at the latest.
func TestAWaiterWithAHalfOpenSubscriptionStillAcquires(t *testing.T) {
	t.Parallel()
	for name, dropMessages := range map[string]func(z *fairEnv){
		"new connections are also half-open": func(z *fairEnv) { z.Proxy.BlackHolePubSub(true) },
		"new connections work": func(z *fairEnv) {
			for _, conn := range z.Proxy.PubSubConns() {
				z.Proxy.BlackHoleOne(conn)
			}
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newFairEnv(t)
			held := z.MustLock(z.Other)
			w := z.startQueued(z.Ctx(), z.Lock)
			dropMessages(z)
			z.MustUnlock(held)
			start := time.Now()
			z.AwaitAndUnlock(6*time.Second, w)
			t.Logf("the waiter acquired after %v", time.Since(start).Round(time.Millisecond))
			z.Proxy.BlackHolePubSub(false)
			z.Proxy.KillAll()
			z.awaitCleanup()
		})
	}
}

// The lock is deleted without a message. The waiter acquires it within the 5 s between
// two renewals of its entry.
func TestAWaiterNoticesADeletedLockAtItsNextRenewal(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		mustLockFair(v, v.NewLink(), holdfast.WithLease(time.Hour))
		first := enqueue(v)
		time.Sleep(time.Minute)
		v.Server.Del("orders")
		deleted := time.Now()
		<-first.done
		if took := first.at.Sub(deleted); took > 5*time.Second+50*time.Millisecond {
			v.Errorf("the waiter: got the lock %v after its deletion, want at most 5s", took)
		}
		unlock(v, first.hold)
		wantNoKeys(v)
	})
}

// The lock is released between the waiter's first attempt and its subscription, so the
// waiter gets no message. The confirmation of the subscription causes another attempt.
func TestAWaiterNoticesAReleaseBeforeItsSubscription(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newFairEnv(t)
		held := z.MustLock(z.Other)
		gate := make(chan struct{})
		z.Proxy.OnNext("SUBSCRIBE", faultproxy.GateRequest(gate))
		w := fixture.StartWaiter(z.Ctx(), z.Lock)
		redistest.Eventually(z, fixture.Timeout, "SUBSCRIBE is sent", func() bool { return len(z.Proxy.Log()) > 0 })
		z.MustUnlock(held)
		close(gate)
		z.AwaitAndUnlock(500*time.Millisecond, w)
		z.awaitCleanup()
	})
}

// The lock is released while the reply to the waiter's first attempt is delayed, so the
// message is published before the waiter has subscribed. The waiter acquires as soon as
// its subscription is confirmed, also if that is delayed too.
func TestAFairWaiterNoticesAReleaseBeforeItsFirstReply(t *testing.T) {
	t.Parallel()
	for _, delayed := range []bool{false, true} {
		redistest.RunVirtual(t, fmt.Sprint("SUBSCRIBE delayed=", delayed), func(t *testing.T) {
			z := newFairEnv(t)
			reply, subscription := make(chan struct{}), make(chan struct{})
			z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
				if delayed && strings.EqualFold(cmd.Name, "SUBSCRIBE") {
					return faultproxy.GateRequest(subscription)
				}
				return faultproxy.Pass
			})

			held := z.MustLock(z.Other)
			z.Proxy.OnNext("EVALSHA", faultproxy.Gate(reply))
			w := fixture.StartWaiter(z.Ctx(), z.Lock)
			z.awaitQueueLength(fixture.Timeout, 1)
			z.MustUnlock(held)
			time.Sleep(50 * time.Millisecond)
			close(reply)
			time.Sleep(50 * time.Millisecond)
			close(subscription)
			z.AwaitAndUnlock(500*time.Millisecond, w)
			z.awaitCleanup()
		})
	}
}
