package fairlock

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The master is killed while one caller holds the lock and three wait. The hold either
// survives or is reported as lost, and the waiters then acquire the lock one at a time.
func TestAllWaitersAcquireAfterASentinelFailover(t *testing.T) {
	t.Parallel()
	const lease = 3 * time.Second
	sentinel := redistest.StartSentinel(t, 1)
	z := &fairEnv{&fixture.Env{T: t, Server: sentinel.Master()}}
	lock := func() holdfast.Lock {
		c := z.NewClient(sentinel.Client(t), holdfast.WithWatchdogTimeout(lease))
		return c.FairLock("orders", holdfast.WithWaiterLease(lease))
	}
	h := z.MustLock(lock())
	mine := lock()
	ctx, cancel := context.WithTimeout(context.Background(), 4*fixture.Timeout)
	defer cancel()
	var all []*fixture.Waiter
	for range 3 {
		all = append(all, z.startQueued(ctx, mine, holdfast.WithLease(time.Minute)))
	}
	old := sentinel.Master()
	old.Kill()
	sentinel.WaitNewMaster(t, old)
	z.Server = sentinel.Master()
	select {
	case <-h.Done():
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
	case <-time.After(lease + lease/3): // the hold has been renewed on the new master
		z.MustUnlock(h)
	}
	var inside fixture.OverlapCounter
	var each sync.WaitGroup
	for _, w := range all {
		each.Go(func() {
			<-w.Done
			if w.Err != nil {
				z.Errorf("a waiter: %v", w.Err)
				return
			}
			inside.Enter()
			time.Sleep(10 * time.Millisecond) // the critical section
			inside.Leave()
			if err := w.Hold.Unlock(ctx); err != nil {
				z.Errorf("Unlock: %v", err)
			}
		})
	}
	done := make(chan struct{})
	go func() { each.Wait(); close(done) }() // ends with the waiters
	z.Await(2*lease+6*time.Second, "all waiters have had the lock", done)
	if inside.Overlaps.Load() > 0 {
		z.Errorf("overlapping holds: got %d, want none", inside.Overlaps.Load())
	}
	z.awaitCleanup()
}

// The lock's slot moves back and forth between two cluster nodes while six workers
// compete. No call fails, no two holds overlap, and no key is left.
func TestTheLockStaysExclusiveWhileItsSlotMigrates(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	const moves = 4
	ctx, cancel := context.WithCancel(context.Background())
	callCtx, end := context.WithTimeout(context.Background(), 4*fixture.Timeout)
	defer end()
	var inside fixture.OverlapCounter
	var slowest time.Duration // guarded only by the lock, which the race detector verifies
	var workers sync.WaitGroup
	for range 2 {
		l := z.Connect().FairLock("orders")
		for range 3 {
			workers.Go(func() {
				for ctx.Err() == nil {
					start := time.Now()
					h, err := l.Lock(callCtx)
					if err != nil {
						z.Errorf("Lock: %v", err)
						return
					}
					inside.Enter()
					slowest = max(slowest, time.Since(start))
					time.Sleep(time.Millisecond) // long enough for an overlap to be seen
					inside.Leave()
					if err := h.Unlock(callCtx); err != nil {
						z.Errorf("Unlock: %v", err)
					}
				}
			})
		}
	}
	from := z.Nodes.MasterOf("orders")
	to := z.Nodes.Nodes[1-slices.Index(z.Nodes.Nodes, from)]
	for range moves {
		before := inside.Turns.Load()
		z.Nodes.MoveSlot(t, keys.Slot("orders"), from, to)
		from, to = to, from
		redistest.Eventually(t, fixture.Timeout, "the workers make progress", func() bool { return inside.Turns.Load() > before+20 })
		redistest.Eventually(t, fixture.Timeout, "the masters have the same epoch", func() bool { return z.Epoch(from) == z.Epoch(to) })
	}
	cancel()
	workers.Wait()
	if n := inside.Overlaps.Load(); n > 0 {
		z.Errorf("overlapping holds: got %d, want none", n)
	}
	t.Logf("%d turns, the slowest Lock took %v", inside.Turns.Load(), slowest.Round(time.Millisecond))
	from.AwaitCleanup(t, "*orders*")
}
