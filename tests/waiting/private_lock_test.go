package waiting

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// privateKinds are the lock types whose waiters may use the window of a backlog.
var privateKinds = append([]contendedKind{
	{"one permit", func(c *holdfast.Client, _ int) fixture.AcquireFunc {
		return fixture.Acquirers["semaphore"](c)
	}},
	{"two permits", func(c *holdfast.Client, _ int) fixture.AcquireFunc {
		return fixture.AcquirePermits(c.PermitSemaphore("orders", holdfast.WithInitialPermits(2)).Acquire, 1)
	}},
	{"multi", func(c *holdfast.Client, _ int) fixture.AcquireFunc {
		return c.MultiLock(c.RLock("orders"), c.RLock("stock")).Lock
	}},
	{"multi and single", func(c *holdfast.Client, number int) fixture.AcquireFunc {
		if number == 0 {
			return c.RLock("orders").Lock
		}
		return c.MultiLock(c.RLock("orders"), c.RLock("stock")).Lock
	}},
	{"quorum", func(c *holdfast.Client, _ int) fixture.AcquireFunc {
		return c.RedLock(c.RLock("orders")).Lock
	}},
}, contendedKinds[:3]...)

// takeTurns lets goroutines of a slow client use one lock for some seconds, while the client
// also waits for jobs. It counts the turns. The lock is first held by others for heldFor.
func takeTurns(t *testing.T, kind contendedKind, goroutines, jobs int, heldFor time.Duration) int64 {
	const seconds = 10
	z := fixture.New(t)
	slow, _ := useSlowClient(z, 20*time.Millisecond)
	z.Lock = z.Client.RLock("warm-up")
	startBacklog(z, jobs, slow)
	if heldFor > 0 {
		z.MustLock(z.Other, holdfast.WithLease(heldFor))
	}
	var wg sync.WaitGroup
	var turns atomic.Int64
	end := time.Now().Add(seconds * time.Second)
	for i := range goroutines {
		wg.Go(func() {
			for acquire := kind.open(z.Client, i); time.Now().Before(end); turns.Add(1) {
				h, err := acquire(z.Context(), holdfast.WithWait(20*time.Second))
				if err != nil {
					t.Errorf("got %v, want the lock", err)
					return
				}
				time.Sleep(20 * time.Millisecond)
				z.WantError("Unlock", h.Unlock(z.Context()), nil)
			}
		})
	}
	changeHands(z, jobs, seconds)
	wg.Wait()
	return turns.Load()
}

const fewJobs, manyJobs = 4, 200 // too few for a backlog, and enough to keep its window full

func TestALockThatOneClientUsesPassesAFullWindow(t *testing.T) {
	t.Parallel()
	for _, kind := range privateKinds {
		for _, goroutines := range []int{2, 3} { // the local queue of two is often empty
			redistest.RunVirtual(t, fmt.Sprint(kind.name, "/", goroutines), func(t *testing.T) {
				control := takeTurns(t, kind, goroutines, fewJobs, 0)
				got := takeTurns(t, kind, goroutines, manyJobs, 0)
				want := control * 9 / 10
				if strings.HasPrefix(kind.name, "multi") || kind.name == "quorum" {
					want = control / 2 // their first turns wait in the window
				}
				if got < want {
					t.Errorf("got %d turns, want at least %d of the %d without a backlog", got, want, control)
				}
			})
		}
	}
}

// Only its first turns wait in the window, which leaves about two thirds of the control's turns.
func TestALockThatOthersHaveLeftPassesAFullWindow(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const heldFor = 300 * time.Millisecond
		control := takeTurns(t, contendedKinds[0], 3, fewJobs, heldFor)
		got := takeTurns(t, contendedKinds[0], 3, manyJobs, heldFor)
		if 2*got < control {
			t.Errorf("got %d turns, want at least half of the %d without a backlog", got, control)
		}
	})
}

// The client's own permit does not explain a refusal, because another client has the second.
func TestASharedSemaphoreWaitsInTheWindow(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		slow, _ := useSlowClient(z, 40*time.Millisecond)
		open := func(c *holdfast.Client) fixture.AcquireFunc {
			return fixture.AcquirePermits(c.Semaphore("pool", holdfast.WithInitialPermits(2)).Acquire, 1)
		}
		_, err := open(z.Client)(z.Context())
		z.WantError("the own permit", err, nil)
		theirs, err := open(z.DirectClient())(z.Context())
		z.WantError("the other permit", err, nil)
		startBacklog(z, 300, slow)
		w := z.StartAcquire(open(z.Client), holdfast.WithWait(20*time.Second))
		time.Sleep(400 * time.Millisecond)
		z.MustUnlock(theirs)
		select {
		case <-w.Done:
			z.Error("got the permit within 500ms, want a wait behind the other attempts")
		case <-time.After(500 * time.Millisecond):
			z.AwaitAndUnlock(6*time.Second, w)
		}
	})
}
