package serverfaults

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The restart deletes every lock. The hold ends with its trust window, which the grace period
// protects. Both Err and Unlock report ErrLost, and the lock is not recreated.
func TestARestartWithoutPersistenceLosesTheHold(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(3*time.Second))
		h := z.MustLock(z.Lock)
		if err := z.Server.Restart(); err != nil {
			z.Fatal(err)
		}
		z.Await(3*time.Second, "the hold is lost", h.Done())
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.AwaitFree(fixture.Slack)
	})
}

// A restart deletes the lock. A client that has held a lock for a second has a
// subscription, and checks its holds when that reconnects. The hold therefore reports
// ErrLost within 4 s, although it is renewed only every 20 minutes. Without a grace period,
// it is too old for the failover probe, which would detect the restart too.
func TestASubscribedHolderDetectsARestartBeforeItsNextRenewal(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithFailoverGrace(0))
		h := z.MustLock(z.Client.RLock("orders", holdfast.WithRenewedLease(time.Hour)))
		time.Sleep(2 * backend.FailoverWindow)
		z.AwaitClientChannels(1)
		z.WantError("the hold", h.Err(), nil)
		if err := z.Server.Restart(); err != nil {
			z.Fatal(err)
		}
		z.Await(4*time.Second, "the hold is lost", h.Done())
		z.WantError("Err", h.Err(), holdfast.ErrLost)
	})
}

// The server syncs every write and is restarted. The hold is still renewed afterwards,
// and keeps another client out until it is unlocked.
func TestAHoldSurvivesARestartWithAnAppendOnlyFile(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "always")
		z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(2*time.Second))
		h := z.MustLock(z.Lock)
		if err := server.Restart(); err != nil {
			z.Fatal(err)
		}
		_, err := z.Other.TryLock(z.Ctx(), fixture.Grace+time.Second, 0) // longer than the lease, so the hold must be renewed
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.WantError("the hold", h.Err(), nil)
		z.MustUnlock(h)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// A server that syncs every write is killed four times under load. No call fails, and no
// critical sections overlap.
func TestContendedLocksSurviveCrashesWithAnAppendOnlyFile(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "always")
		z := fixture.NewOn(t, server)
		z.Defaults = []holdfast.Option{holdfast.WithFailoverGrace(time.Second)} // four must fit into a call's deadline
		sections, stop := z.StartContention(4, fixture.OpenPlain)
		defer stop()
		for range 4 {
			before := sections.Turns.Load()
			redistest.Eventually(t, fixture.Timeout, "the workers make progress", func() bool { return sections.Turns.Load() > before+50 })
			if err := server.Restart(); err != nil { // with SIGKILL
				z.Fatal(err)
			}
		}
		stop()
		if n := sections.Overlaps.Load(); n > 0 {
			z.Errorf("got %d overlapping critical sections, want 0", n)
		}
		z.AwaitFree(3 * time.Second)
	})
}

// The server restarts from a snapshot that contains a lock which was released later. That
// lock has no holder, and blocks a waiter for at most one lease. A second Unlock of the
// original hold still returns nil.
func TestALockRestoredFromASnapshotExpiresWithinItsLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = 1500 * time.Millisecond
		z := fixture.New(t, holdfast.WithWatchdogTimeout(lease), fixture.WithoutGrace)
		h := z.MustLock(z.Lock)
		z.Exec("SAVE")
		saved := time.Now()
		z.MustUnlock(h)
		if err := z.Server.Restart(); err != nil {
			z.Fatal(err)
		}
		if !z.Exists("orders") {
			z.Error("the lock is free after the restart, want it restored from the snapshot")
		}
		w := fixture.StartWaiter(z.Ctx(), z.Other)
		z.AwaitAndUnlock(lease+500*time.Millisecond, w)
		z.WantWithin(lease+500*time.Millisecond, "the wait", saved)
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
	})
}
