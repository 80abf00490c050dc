package holds

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A contendedHold is a hold of z.Client that has just begun, while other clients take
// short turns at the same lock.
type contendedHold struct {
	*fixture.Env
	hold       holdfast.Hold
	otherTurns atomic.Int64 // since the hold began
}

// forEachContendedHold runs test in virtual time for each type whose waiters queue. All
// clients have the default lease of 30 s.
func forEachContendedHold(t *testing.T, test func(z *contendedHold)) {
	const warmUpTurns, work = 5, 2 * time.Millisecond
	t.Parallel()
	for _, kind := range []string{"plain", "fair", "fenced", "write", "semaphore", "permit semaphore"} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			otherClients := 9 // a long queue is costly to simulate, so only two types have one
			if kind != "plain" && kind != "write" {
				otherClients = 1
			}
			z, open := &contendedHold{Env: fixture.New(t)}, fixture.Acquirers[kind]
			ctx, cancel := context.WithCancel(t.Context())
			var others sync.WaitGroup
			defer others.Wait()
			defer cancel()
			for _, c := range z.Clients(otherClients) {
				others.Go(func() {
					for ctx.Err() == nil {
						h, err := open(c)(ctx)
						if err == nil {
							z.otherTurns.Add(1)
							time.Sleep(work)
							err = h.Unlock(t.Context())
						}
						if err != nil && ctx.Err() == nil {
							t.Errorf("another client: got %v, want no error", err)
							return
						}
					}
				})
			}
			for range warmUpTurns {
				h := z.MustAcquire(open(z.Client))
				time.Sleep(work)
				z.MustUnlock(h)
			}
			z.hold = z.MustAcquire(open(z.Client))
			if got := z.otherTurns.Swap(0); got < int64(otherClients) {
				t.Fatalf("got %d turns of other clients, want at least %d for a meaningful test", got, otherClients)
			}
			test(z)
		})
	}
}

func (z *contendedHold) wantNoOtherTurn() {
	z.Helper()
	if got := z.otherTurns.Load(); got > 0 {
		z.Fatalf("got %d turns of other clients during the lease, want none", got)
	}
}

// wantIntact checks that the hold is still trusted and exclusive, and unlocks it.
func (z *contendedHold) wantIntact() {
	z.Helper()
	z.WantError("Err", z.hold.Err(), nil)
	z.wantNoOtherTurn()
	z.MustUnlock(z.hold)
}

func TestAContendedHoldSurvivesARedisStall(t *testing.T) {
	forEachContendedHold(t, func(z *contendedHold) {
		z.WantError("Pause", z.Server.Pause(), nil)
		time.Sleep(2 * time.Second)
		z.WantError("Resume", z.Server.Resume(), nil)
		time.Sleep(time.Second)
		z.wantIntact()
	})
}

// Only the holder cannot reach Redis, as when its work occupies the connection pool.
func TestAContendedHoldSurvivesHalfItsLeaseWithoutARenewal(t *testing.T) {
	forEachContendedHold(t, func(z *contendedHold) {
		z.Proxy.BlackHole(true)
		time.Sleep(2 * time.Second)
		z.wantNoOtherTurn()
		time.Sleep(13 * time.Second)
		z.Proxy.BlackHole(false)
		time.Sleep(20 * time.Second) // beyond the first lease
		z.wantIntact()
	})
}

// The holder's work may still be running after Close.
func TestCloseLeavesAContendedLockHeldForItsFullLease(t *testing.T) {
	forEachContendedHold(t, func(z *contendedHold) {
		z.WantError("Close", z.Client.Close(), nil)
		for range 29 {
			time.Sleep(time.Second)
			z.wantNoOtherTurn()
		}
		redistest.Eventually(z, 2*time.Second, "another client acquires", func() bool { return z.otherTurns.Load() > 0 })
	})
}
