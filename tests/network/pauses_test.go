package network

import (
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A process is stopped for longer than its lease. No lock can prevent a write that it had
// already begun. But Err reports the loss right after that write, so the process knows
// that the write was late and makes no further one.
func TestAProcessThatResumesAfterItsLeaseMakesAtMostOneLateWrite(t *testing.T) {
	t.Parallel()
	const lease = redistest.ShortLease
	z := fixture.New(t)
	p := fixture.StartProcess(t, z.Server.Addr(), lease, fixture.EndWithStdin)
	redistest.Eventually(z, fixture.Timeout, "the process is writing", func() bool { return p.CountLines("wrote") > 5 })
	p.Signal(syscall.SIGSTOP)
	h := z.MustLock(z.Other)
	writes := func() int64 { return z.Server.Do(z.Ctx(), "LLEN", "resource").Val().(int64) }
	before, reported := writes(), int64(p.CountLines("wrote"))
	p.Signal(syscall.SIGCONT)
	redistest.Eventually(z, fixture.Timeout, "the process has reported the loss", func() bool { return p.CountLines("lost") == 1 })

	late := writes() - before
	if late > 1 || late > int64(p.CountLines("late")) {
		t.Errorf("got %d late writes and %d reported as late, want at most 1, and that one reported", late, p.CountLines("late"))
	}
	// The process may report a write from before the stop only after it has resumed.
	if more := int64(p.CountLines("wrote")) - reported; more > 1 || reported+more > before {
		t.Errorf("got %d writes reported as valid after the stop, want at most 1 that preceded it", more)
	}
	z.WantCount(h, "1")
	z.MustUnlock(h)
}

// The server is paused for longer than the lease. The hold ends with its trust window,
// not at the first missing reply, and a waiter acquires once the server resumes. Both Err
// and Unlock return ErrLost.
func TestAHoldIsLostWhileTheServerIsPaused(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const lease = time.Second
		z := fixture.New(t, holdfast.WithWatchdogTimeout(lease))
		h := z.MustLock(z.Lock)
		start := time.Now()
		if err := z.Server.Pause(); err != nil {
			z.Fatal(err)
		}
		z.Await(lease, "the hold is lost", h.Done())
		if lasted := time.Since(start); lasted < lease/2 {
			z.Errorf("the hold ended after %v, want at least half of its lease of %v", lasted, lease)
		}
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		w := fixture.StartWaiter(z.Ctx(), z.Other)
		time.Sleep(time.Until(start.Add(lease + time.Second))) // the length of the pause
		if err := z.Server.Resume(); err != nil {
			z.Fatal(err)
		}
		z.AwaitAndUnlock(4*time.Second, w)
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.AwaitFree(fixture.Slack)
	})
}
