package serverfaults

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A server that writes all down may be killed under load: nobody overlaps, and
// everybody goes on.
func TestHazardKilledUnderLoad(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "always")
		z := fixture.NewOn(t, server)
		patient := z.Ctx()
		ctx, cancel := context.WithCancel(context.Background())
		var inside fixture.OverlapCounter
		var workers sync.WaitGroup
		for range 4 {
			l := z.DirectClient().RLock("orders")
			for range 2 {
				workers.Go(func() {
					for ctx.Err() == nil {
						err := l.Do(patient, func(ctx context.Context) error {
							inside.Enter()
							defer inside.Leave()
							return l.Do(ctx, func(context.Context) error { return nil })
						})
						z.WantError("Do within Do", err, nil)
					}
				})
			}
		}
		for range 4 {
			before := inside.Turns.Load()
			redistest.Eventually(t, fixture.Timeout, "the workers go on", func() bool { return inside.Turns.Load() > before+50 })
			if err := server.Restart(); err != nil { // by kill -9
				z.Fatal(err)
			}
		}
		cancel()
		workers.Wait()
		if n := inside.Overlaps.Load(); n > 0 {
			z.Errorf("%d overlaps", n)
		}
		z.AwaitFree(3 * time.Second)
	})
}

// A snapshot brings a lock back that was released since. It stays for a lease at most.
func TestHazardSnapshotBringsALockBack(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 1500 * time.Millisecond
		z := fixture.New(t, holdfast.WithWatchdogTimeout(lease))
		h := z.MustLock(z.Lock)
		z.Exec("SAVE")
		saved := time.Now()
		z.MustUnlock(h)
		if err := z.Server.Restart(); err != nil {
			z.Fatal(err)
		}
		if !z.Exists("orders") {
			z.Error("the snapshot did not bring the lock back")
		}
		w := fixture.StartWaiter(z.Ctx(), z.Other)
		z.AwaitAndUnlock(lease+500*time.Millisecond, w)
		z.WantWithin(lease+500*time.Millisecond, "to come in", saved)
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
	})
}
