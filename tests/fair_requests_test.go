package tests

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestAContendedFairLockTakesFewRequestsPerAcquisition(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const clients, turns, limit = 16, 12, 4.0
		z := newFair(t)
		var wg sync.WaitGroup
		for range clients {
			c := z.direct()
			wg.Go(func() {
				for range turns {
					h, err := c.FairLock("orders").Lock(z.ctx())
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep(time.Millisecond)
					z.want("Unlock", h.Unlock(z.ctx()), nil)
				}
			})
		}
		wg.Wait()
		z.clean()
		requests := z.calls("evalsha") + z.calls("subscribe") + z.calls("unsubscribe")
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
					held := z.mustLock(z.other)
					w := z.queues(z.ctx(), z.lock)
					z.mustUnlock(held)
					z.gets(500*time.Millisecond, w)
				}
				waitOnce()
				waitOnce() // subscribes for spare owners
				reply, subscription := make(chan struct{}), make(chan struct{})
				if !subscribed {
					z.proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
						if strings.EqualFold(cmd.Name, "SUBSCRIBE") {
							return faultproxy.GateRequest(subscription)
						}
						return faultproxy.Pass
					})
					z.redis("CLIENT", "KILL", "TYPE", "pubsub")
				}

				held := z.mustLock(z.other)
				z.proxy.OnNext("EVALSHA", faultproxy.Gate(reply))
				w := wait(z.ctx(), z.lock)
				z.gone(patience, 1)
				z.mustUnlock(held)
				time.Sleep(50 * time.Millisecond)
				close(reply)
				time.Sleep(50 * time.Millisecond)
				close(subscription)
				z.gets(500*time.Millisecond, w)
				z.clean()
			})
		})
	}
}
