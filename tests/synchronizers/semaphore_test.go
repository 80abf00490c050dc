package synchronizers

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// acquires acquires beside the test.
func acquires(z *fixture.Semaphores, p fixture.Pool, n int) *fixture.Waiter {
	w := &fixture.Waiter{Done: make(chan struct{})}
	ctx := z.Ctx()
	go func() { // ends with ctx at the latest
		defer close(w.Done)
		w.Hold, w.Err = p.Acquire(ctx, n)
		w.At = time.Now()
	}()
	return w
}

// wantFree waits until so many permits are free: what was lost on its way is taken back in the background.
func wantFree(z *fixture.Semaphores, d time.Duration, want int) {
	z.Helper()
	var free, held int
	var err error
	defer func() {
		if z.Failed() {
			z.Logf("got %d free, %d held, %v", free, held, err)
		}
	}()
	redistest.Eventually(z, d, "all permits are free", func() bool {
		free, held, err = z.Other.Permits(z.Ctx())
		return free == want && held == 0
	})
}

func TestNeverMoreThanThePermits(t *testing.T) {
	fixture.ForEachSemaphore(t, 3, func(z *fixture.Semaphores) {
		var inside, most, turns atomic.Int64
		var callers sync.WaitGroup
		for i := range 12 {
			p, n := []fixture.Pool{z.Mine, z.Other}[i%2], 1+i%3
			callers.Go(func() {
				for range 20 {
					err := p.Do(z.Ctx(), n, func(context.Context) error {
						now := inside.Add(int64(n))
						if now > 3 {
							z.Errorf("%d of 3 permits are held", now)
						}
						most.Store(max(most.Load(), now))
						time.Sleep(time.Millisecond)
						inside.Add(-int64(n))
						turns.Add(1)
						return nil
					})
					z.WantError("Do", err, nil)
				}
			})
		}
		callers.Wait()
		if most.Load() != 3 || turns.Load() != 240 {
			z.Errorf("got at most %d at once, and %d turns; want 3 and 240", most.Load(), turns.Load())
		}
		wantFree(z, fixture.Slack, 3)
	})
}

func TestPermitsAreAHold(t *testing.T) {
	fixture.ForEachSemaphore(t, 3, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Mine, 2)
		if h.Count() != 2 || h.Name() != "orders" || z.Mine.Name() != "orders" {
			z.Errorf("got count %d, name %q", h.Count(), h.Name())
		}
		inner := z.MustAcquireN(z.Mine, 1, holdfast.WithWait(0))
		if again, err := z.Mine.TryAcquire(h.Context(z.Ctx()), 1, 0, 0); !errors.Is(err, holdfast.ErrNotAcquired) {
			z.Errorf("with the hold's context: got %v %v, want ErrNotAcquired: it takes permits of its own", again, err)
		}
		if free, held, err := z.Other.Permits(z.Ctx()); free != 0 || held != 3 || err != nil {
			z.Errorf("Permits: got %d free, %d held, %v", free, held, err)
		}
		z.MustUnlock(h)
		z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
		z.WantError("a second Unlock", h.Unlock(z.Ctx()), nil)
		z.MustUnlock(inner)
		wantFree(z, fixture.Slack, 3)
		for _, n := range []int{0, -1, 1 << 40} {
			if _, err := z.Mine.Acquire(z.Ctx(), n); err == nil {
				z.Errorf("Acquire(%d): got no error", n)
			}
		}
		if _, err := z.Mine.Acquire(z.Ctx(), 1, holdfast.WithMinHold(time.Second)); err == nil {
			z.Error("WithMinHold: got no error")
		}
	})
}

func TestHazardPermitHolderIsKilled(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		c := z.DirectClient(holdfast.WithWatchdogTimeout(fixture.ShortLease))
		z.MustUnlock(z.MustAcquireN(z.Other, 1)) // once there are some
		z.MustAcquireN(z.Make(c), 2)
		if err := c.Close(); err != nil {
			z.Fatal(err)
		}
		start := time.Now()
		z.MustUnlock(z.MustAcquireN(z.Other, 2))
		z.WantWithin(fixture.ShortLease, "Acquire", start)
		wantFree(z, fixture.Slack, 2)
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

func TestHazardPermitOutlivesItsLease(t *testing.T) {
	fixture.ForEachSemaphore(t, 1, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Mine, 1)
		_, err := z.Other.TryAcquire(z.Ctx(), 1, 3*fixture.ShortLease, 0)
		z.WantError("TryAcquire for three leases", err, holdfast.ErrNotAcquired)
		z.WantError("the hold", h.Err(), nil)
		z.MustUnlock(h)
		wantFree(z, fixture.Slack, 1)
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// Who is cut off loses his permits in time, and gives nothing back that came back by itself.
func TestHazardPermitHolderIsCutOff(t *testing.T) {
	fixture.ForEachSemaphore(t, 1, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Mine, 1)
		z.Proxy.BlackHole(true)
		next := z.MustAcquireN(z.Other, 1)
		z.WantError("the hold that was cut off", h.Err(), holdfast.ErrLost)
		z.Proxy.BlackHole(false)
		z.WantError("its Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantError("the next one", next.Err(), nil)
		z.MustUnlock(next)
		wantFree(z, 2*time.Second, 1)
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

func TestHazardPermitsAreSetTwice(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		z.InjectFault(faultproxy.DropReply)
		var told atomic.Int64
		var callers sync.WaitGroup
		for i := range 10 {
			p := []fixture.Pool{z.Mine, z.Other}[i%2]
			callers.Go(func() {
				did, err := p.TrySetPermits(z.Ctx(), 5+i)
				z.WantError("TrySetPermits", err, nil)
				if did {
					told.Add(int64(5 + i))
				}
			})
		}
		callers.Wait()
		if free, _, err := z.Other.Permits(z.Ctx()); int64(free) != told.Load() || err != nil {
			z.Errorf("got %d permits, %v; those who were told that they set them say %d", free, err, told.Load())
		}
	})
}

func TestHazardPermitsWereNeverSet(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		_, err := z.Mine.TryAcquire(z.Ctx(), 1, 0, 0)
		z.WantError("TryAcquire", err, holdfast.ErrNotAcquired)
		if err == nil || !strings.Contains(err.Error(), "permits have not been set") {
			z.Errorf("got %v, want it to say that nobody has set the permits", err)
		}
		w := acquires(z, z.Mine, 1)
		listens(z, 1)
		if _, err := z.Other.TrySetPermits(z.Ctx(), 1); err != nil {
			z.Fatal(err)
		}
		z.AwaitAndUnlock(time.Second, w)
	})
}

// listens waits until so many wait for permits.
func listens(z *fixture.Semaphores, n int64) {
	z.Helper()
	redistest.Eventually(z, fixture.Timeout, "somebody waits", func() bool {
		reply, err := z.Server.Do(z.Ctx(), "PUBSUB", "NUMSUB", keys.SemaphoreChannel("orders")).Slice()
		return err == nil && reply[1].(int64) >= n
	})
}

// Of permits that were deleted each holder learns; made anew before that, they count.
func TestHazardPermitsAreDeleted(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		h := z.MustAcquireN(z.Mine, 1)
		z.Exec("DEL", "orders")
		one := z.MustAcquireN(z.Other, 1) // sets them anew, and counts the one that is held
		third, err := z.Other.TryAcquire(z.Ctx(), 1, 0, 0)
		if err == nil && h.Err() == nil {
			z.Error("got a third permit of two, while both others are held")
		}
		if err == nil {
			z.MustUnlock(third)
		}
		z.MustUnlock(one)
		z.MustUnlock(h)
		wantFree(z, fixture.Slack, 2)

		h = z.MustAcquireN(z.Mine, 1)
		z.Exec("FLUSHALL")
		z.Await(fixture.ShortLease, "its holder learns of it", h.Done())
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		z.MustUnlock(z.MustAcquireN(z.Other, 2))
	}, holdfast.WithWatchdogTimeout(fixture.ShortLease))
}

// A Java client that is told of fewer than one permit loses its listener.
func TestHazardPermitsBelowZero(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		z.MustUnlock(z.MustAcquireN(z.Other, 1))
		told := z.Server.Client(z).Subscribe(z.Ctx(), keys.SemaphoreChannel("orders"))
		defer told.Close()
		if _, err := told.Receive(z.Ctx()); err != nil {
			z.Fatal(err)
		}
		for _, n := range []int{-5, 2, 1, 3} { // to -3, -1, 0 and 3
			z.WantError("AddPermits", z.Other.AddPermits(z.Ctx(), n), nil)
		}
		message, err := told.ReceiveMessage(z.Ctx())
		if err != nil || message.Payload != "3" {
			z.Errorf("got %v, %v, want nothing before the 3 that are free", message, err)
		}
	})
}

func TestHazardPermitManyAreNotOvertaken(t *testing.T) {
	fixture.ForEachSemaphore(t, 3, func(z *fixture.Semaphores) {
		ctx, cancel := context.WithCancel(z.Ctx())
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				for ctx.Err() == nil {
					_ = z.Mine.Do(ctx, 1, func(context.Context) error { time.Sleep(5 * time.Millisecond); return nil })
				}
			})
		}
		for range 3 {
			z.MustUnlock(z.MustAcquireN(z.Mine, 3))
		}
		cancel()
		callers.Wait()
		wantFree(z, time.Second, 3)
	})
}

// Whatever is lost on its way, and executed or not: it counts once.
func TestHazardPermitCommandsAreLost(t *testing.T) {
	fixture.ForEachSemaphore(t, 5, func(z *fixture.Semaphores) {
		for _, loss := range fixture.LossModes {
			z.InjectFault(loss.Decision)
			h := z.MustAcquireN(z.Mine, 2)
			if free, _, err := z.Other.Permits(z.Ctx()); free != 3 && loss.Executed || err != nil {
				redistest.Eventually(z, time.Second, "what was lost is taken back", func() bool {
					free, _, _ := z.Other.Permits(z.Ctx())
					return free == 3
				})
			}
			z.InjectFault(loss.Decision)
			z.MustUnlock(h)
			wantFree(z, time.Second, 5)
			z.InjectFault(loss.Decision)
			z.WantError("AddPermits", z.Mine.AddPermits(z.Ctx(), 1), nil)
			wantFree(z, fixture.Slack, 6)
			z.WantError("AddPermits", z.Other.AddPermits(z.Ctx(), -1), nil)
		}
	})
}

func TestHazardPermitAcquireIsExecutedLate(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		z.MustUnlock(z.MustAcquireN(z.Other, 2))
		gate := make(chan struct{})
		z.InjectFaults(z.Verb+"acquire", faultproxy.GateRequest(gate))
		_, err := z.Mine.TryAcquire(z.Ctx(), 2, 0, 0)
		z.WantRefusal("TryAcquire", err)
		close(gate)
		wantFree(z, 2*time.Second, 2)
	})
}

func TestHazardPermitCancelledAtAnyInstant(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		for _, instant := range fixture.RandomDelays(100, 3*time.Millisecond) {
			ctx, cancel := context.WithTimeout(z.Ctx(), instant)
			if h, err := z.Mine.Acquire(ctx, 2); err == nil {
				z.MustUnlock(h)
			}
			cancel()
		}
		wantFree(z, 2*time.Second, 2)
		redistest.Eventually(z, 2*time.Second, "nobody holds any", func() bool {
			return !z.Exists(keys.PermitHolders("orders")) && !z.Exists(keys.PermitTimeouts("orders"))
		})
	})
}

func TestHazardPermitIsReleasedByAnother(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		seats, others := z.Client.PermitSemaphore("seats", holdfast.WithInitialPermits(3)), z.DirectClient().PermitSemaphore("seats")
		h, err := seats.Acquire(z.Ctx(), 2)
		z.WantError("Acquire", err, nil)
		z.WantError("Release", others.Release(z.Ctx(), h.Owner()), nil)
		z.WantError("a second Release", others.Release(z.Ctx(), h.Owner()), holdfast.ErrNotHeld)
		z.Await(fixture.ShortLease, "its holder learns of it", h.Done())
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		for _, ids := range [][]string{{}, {""}, {"x"}, {h.Owner() + ",x"}, {h.Owner()[:31]}} {
			if err := others.Release(z.Ctx(), ids...); err == nil || errors.Is(err, holdfast.ErrNotHeld) {
				t.Errorf("Release(%q): got %v, want that this is no id", ids, err)
			}
		}
		z.WantError("SetPermits", seats.SetPermits(z.Ctx(), 7), nil)
		if free, held, err := others.Permits(z.Ctx()); free != 7 || held != 0 || err != nil {
			t.Errorf("got %d free, %d held, %v, want 7 and 0", free, held, err)
		}
		z.Proxy.OnNew("EVALSHA", faultproxy.DropReply) // the second copy finds nothing, and is told what the first one did
		h, err = others.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		z.WantError("Release whose reply is lost", seats.Release(z.Ctx(), h.Owner()), nil)
	})
}

func TestDrainPermits(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		gpus := z.Client.Semaphore("gpus", holdfast.WithInitialPermits(5))
		_, err := gpus.DrainPermits(z.Ctx())
		z.WantError("DrainPermits before there are any", err, holdfast.ErrNotAcquired)
		one, err := gpus.Acquire(z.Ctx(), 1)
		z.WantError("Acquire", err, nil)
		rest, err := gpus.DrainPermits(z.Ctx())
		z.WantError("DrainPermits", err, nil)
		if rest.Count() != 4 {
			t.Errorf("got %d, want the 4 that were free", rest.Count())
		}
		_, err = gpus.DrainPermits(z.Ctx())
		z.WantError("DrainPermits of none", err, holdfast.ErrNotAcquired)
		_, err = gpus.DrainPermits(z.Ctx(), holdfast.WithWait(time.Second))
		if err == nil || errors.Is(err, holdfast.ErrNotAcquired) {
			t.Errorf("DrainPermits with a wait: got %v", err)
		}
		z.MustUnlock(rest)
		z.MustUnlock(one)
	})
}

// A wait that is over, or nearly, is one attempt.
func TestWaitsOfSemaphoresThatAreOver(t *testing.T) {
	fixture.ForEachSemaphore(t, 1, func(z *fixture.Semaphores) {
		for _, wait := range []time.Duration{math.MinInt64, -1, 1, time.Millisecond - 1} {
			h, err := z.Mine.TryAcquire(z.Ctx(), 1, wait, 0)
			z.WantError("TryAcquire with a wait of "+wait.String(), err, nil)
			z.WantError("Do without a permit", z.Other.Do(z.Ctx(), 1, func(context.Context) error { return nil }, holdfast.WithWait(wait)), holdfast.ErrNotAcquired)
			if h != nil {
				z.MustUnlock(h)
			}
		}
	})
}
