package fairlock

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestAContendedFairLockTakesFewRequestsPerAcquisition(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const clients, turns, limit = 16, 12, 4.0
		z := newFair(t)
		var wg sync.WaitGroup
		for range clients {
			c := z.DirectClient()
			wg.Go(func() {
				for range turns {
					h, err := c.FairLock("orders").Lock(z.Ctx())
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep(time.Millisecond)
					z.WantError("Unlock", h.Unlock(z.Ctx()), nil)
				}
			})
		}
		wg.Wait()
		z.clean()
		requests := z.CommandCount("evalsha") + z.CommandCount("subscribe") + z.CommandCount("unsubscribe")
		if got := float64(requests) / (clients * turns); got > limit {
			t.Errorf("got %.2f requests per acquisition, want at most %v", got, limit)
		}
	})
}

// A waiter with a spare owner makes no attempt after subscribing. It must still notice a
// release that happens before it has the reply to its first attempt.
func TestAFairWaiterWithASpareOwnerMissesNoRelease(t *testing.T) {
	t.Parallel()
	for _, subscribed := range []bool{true, false} {
		t.Run(fmt.Sprint("subscribed=", subscribed), func(t *testing.T) {
			redistest.Virtual(t, func(t *testing.T) {
				z := newFair(t)
				waitOnce := func() {
					held := z.MustLock(z.Other)
					w := z.queues(z.Ctx(), z.Lock)
					z.MustUnlock(held)
					z.AwaitAndUnlock(500*time.Millisecond, w)
				}
				waitOnce()
				waitOnce() // subscribes for spare owners
				reply, subscription := make(chan struct{}), make(chan struct{})
				if !subscribed {
					z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
						if strings.EqualFold(cmd.Name, "SUBSCRIBE") {
							return faultproxy.GateRequest(subscription)
						}
						return faultproxy.Pass
					})
					z.Exec("CLIENT", "KILL", "TYPE", "pubsub")
				}

				held := z.MustLock(z.Other)
				z.Proxy.OnNext("EVALSHA", faultproxy.Gate(reply))
				w := fixture.StartWaiter(z.Ctx(), z.Lock)
				z.gone(fixture.Timeout, 1)
				z.MustUnlock(held)
				time.Sleep(50 * time.Millisecond)
				close(reply)
				time.Sleep(50 * time.Millisecond)
				close(subscription)
				z.AwaitAndUnlock(500*time.Millisecond, w)
				z.clean()
			})
		})
	}
}
