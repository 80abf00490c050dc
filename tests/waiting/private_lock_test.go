package waiting

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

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

// wantFewTurnsInTheWindow lets goroutines of a slow client take turns at one lock, while the
// client's waiters for jobs keep the window full. Another client first has the lock for heldFor.
//
// Three turns wait in the window after each refusal that the client's own holds do not explain,
// and so do the first three of a multi or quorum lock. If a refusal arrives together with the
// reply to the client's release, the scheduler decides whether it is explained. The test
// therefore counts the delayed turns. It cannot compare the throughput, because three of them
// take as long as forty others.
func wantFewTurnsInTheWindow(t *testing.T, kind contendedKind, goroutines int, heldFor time.Duration) {
	const (
		jobs, turns, maxDelayed = 200, 100, 12
		longGap                 = 600 * time.Millisecond // the window takes a second or more
	)
	z := fixture.New(t)
	slow := new(atomic.Bool)
	short, long := uneven(slow, 20*time.Millisecond), uneven(slow, 50*time.Millisecond)
	z.Client = z.NewClient(z.Server.Client(t, func(o *redis.Options) {
		o.Dialer = redistest.SlowPath(func() time.Duration {
			if time.Now().Unix()%5 == 4 { // a steady delay would end the backlog after 8 s
				return long()
			}
			return short()
		})
	}))
	z.Lock = z.Client.RLock("warm-up")
	startBacklog(z, jobs, slow)
	if heldFor > 0 {
		z.MustLock(z.Other, holdfast.WithLease(heldFor))
	}
	var wg sync.WaitGroup
	var taken, delayed, previous atomic.Int64 // previous is when the last turn began
	start := time.Now()
	goesOn := func() bool { return taken.Load() < turns && !t.Failed() }
	for i := range goroutines {
		wg.Go(func() {
			for acquire := kind.open(z.Client, i); goesOn(); taken.Add(1) {
				h, err := acquire(z.Context(), holdfast.WithWait(20*time.Second))
				if err != nil {
					t.Errorf("got %v, want the lock", err)
					return
				}
				if now := int64(time.Since(start)); time.Duration(now-previous.Swap(now)) > longGap {
					delayed.Add(1)
				}
				time.Sleep(20 * time.Millisecond)
				z.WantError("Unlock", h.Unlock(z.Context()), nil)
			}
		})
	}
	for goesOn() {
		changeHands(z, jobs, 1)
	}
	wg.Wait()
	if got := delayed.Load(); got > maxDelayed {
		t.Errorf("got %d of %d turns after a gap of over %v, want at most %d", got, taken.Load(), longGap, maxDelayed)
	}
}

func TestALockThatOneClientUsesPassesAFullWindow(t *testing.T) {
	redistest.QuickRows(t, "plain/2")
	t.Parallel()
	for _, kind := range privateKinds {
		for _, goroutines := range []int{2, 3} { // the local queue of two is often empty
			redistest.RunVirtual(t, fmt.Sprint(kind.name, "/", goroutines), func(t *testing.T) {
				wantFewTurnsInTheWindow(t, kind, goroutines, 0)
			})
		}
	}
}

func TestALockThatOthersHaveLeftPassesAFullWindow(t *testing.T) {
	redistest.Long(t) // TestALockThatOneClientUsesPassesAFullWindow covers the window
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		wantFewTurnsInTheWindow(t, contendedKinds[0], 3, 300*time.Millisecond)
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
