package fairlock

import (
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Sixteen clients compete for the lock. An acquisition takes about five requests: three
// attempts, a SUBSCRIBE and the release. Unsubscribing is batched.
func TestAContendedFairLockTakesFewRequestsPerAcquisition(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const clients, turns, limit = 16, 12, 5.5
		z := newFairEnv(t)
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
		z.awaitCleanup()
		requests := z.CommandCount("evalsha") + z.CommandCount("subscribe") + z.CommandCount("unsubscribe")
		if got := float64(requests) / (clients * turns); got > limit {
			t.Errorf("got %.2f requests per acquisition, want at most %v", got, limit)
		}
	})
}

// While the lock stays held, each waiter sends at most one renewal per 4.5 s, and the
// client at most one PING per second.
func TestIdleWaitersSendOnlyRenewalsAndPings(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		h := mustLockFair(v, v.NewLink())
		l := v.NewLink()
		const waiters = 8
		var all []*bubbleWaiter
		for range waiters {
			all = append(all, enqueueOn(v, l))
		}
		time.Sleep(time.Minute)
		before := l.Writes.Load()
		time.Sleep(20 * time.Minute)
		const seconds = 20 * 60
		const limit = waiters*seconds*10/45 + seconds
		if n := l.Writes.Load() - before; n > limit {
			v.Errorf("%d waiters in 20 minutes: got %d writes, want at most %d", waiters, n, limit)
		}
		from := time.Now()
		unlock(v, h)
		for _, w := range all {
			wantAcquiredAt(v, w, from)
			from = w.at
		}
		wantNoKeys(v)
	})
}
