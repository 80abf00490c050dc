package tests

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
)

// A pool is what both semaphores do.
type pool interface {
	Name() string
	Acquire(ctx context.Context, n int, opts ...holdfast.AcquireOption) (holdfast.Hold, error)
	TryAcquire(ctx context.Context, n int, wait, lease time.Duration) (holdfast.Hold, error)
	Do(ctx context.Context, n int, fn func(context.Context) error, opts ...holdfast.AcquireOption) error
	Permits(ctx context.Context) (free, held int, err error)
	TrySetPermits(ctx context.Context, n int) (bool, error)
	AddPermits(ctx context.Context, n int) error
}

// A sem is a hazard with a semaphore, "orders".
type sem struct {
	*hazard
	make        func(c *holdfast.Client, opts ...holdfast.LockOption) pool
	mine, other pool // of the client that meets the faults, and of one that meets none
	verb        string
}

// onEachSemaphore runs a test for both kinds.
func onEachSemaphore(t *testing.T, initial int, test func(z *sem), opts ...holdfast.Option) {
	t.Parallel()
	for verb, make := range map[string]func(c *holdfast.Client, opts ...holdfast.LockOption) pool{
		"semaphore.": func(c *holdfast.Client, opts ...holdfast.LockOption) pool { return c.Semaphore("orders", opts...) },
		"permits.": func(c *holdfast.Client, opts ...holdfast.LockOption) pool {
			return c.PermitSemaphore("orders", opts...)
		},
	} {
		redistest.RunVirtual(t, verb, func(t *testing.T) {
			z := &sem{hazard: newHazard(t, opts...), make: make, verb: verb}
			var options []holdfast.LockOption
			if initial > 0 {
				options = append(options, holdfast.WithInitialPermits(initial))
			}
			z.mine, z.other = make(z.client, options...), make(z.direct(opts...), options...)
			test(z)
		})
	}
}

// take acquires or fails the test.
func (z *sem) take(p pool, n int, opts ...holdfast.AcquireOption) holdfast.Hold {
	z.Helper()
	h, err := p.Acquire(z.ctx(), n, opts...)
	if err != nil {
		z.Fatalf("Acquire: %v", err)
	}
	return h
}

// acquires acquires beside the test.
func (z *sem) acquires(p pool, n int) *waiter {
	w := &waiter{done: make(chan struct{})}
	ctx := z.ctx()
	go func() { // ends with ctx at the latest
		defer close(w.done)
		w.hold, w.err = p.Acquire(ctx, n)
		w.at = time.Now()
	}()
	return w
}

// wantFree waits until so many permits are free: what was lost on its way is taken back in the background.
func (z *sem) wantFree(d time.Duration, want int) {
	z.Helper()
	var free, held int
	var err error
	defer func() {
		if z.Failed() {
			z.Logf("got %d free, %d held, %v", free, held, err)
		}
	}()
	redistest.Eventually(z, d, "all permits are free", func() bool {
		free, held, err = z.other.Permits(z.ctx())
		return free == want && held == 0
	})
}

func TestNeverMoreThanThePermits(t *testing.T) {
	onEachSemaphore(t, 3, func(z *sem) {
		var inside, most, turns atomic.Int64
		var callers sync.WaitGroup
		for i := range 12 {
			p, n := []pool{z.mine, z.other}[i%2], 1+i%3
			callers.Go(func() {
				for range 20 {
					err := p.Do(z.ctx(), n, func(context.Context) error {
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
					z.want("Do", err, nil)
				}
			})
		}
		callers.Wait()
		if most.Load() != 3 || turns.Load() != 240 {
			z.Errorf("got at most %d at once, and %d turns; want 3 and 240", most.Load(), turns.Load())
		}
		z.wantFree(slack, 3)
	})
}

func TestPermitsAreAHold(t *testing.T) {
	onEachSemaphore(t, 3, func(z *sem) {
		h := z.take(z.mine, 2)
		if h.Count() != 2 || h.Name() != "orders" || z.mine.Name() != "orders" {
			z.Errorf("got count %d, name %q", h.Count(), h.Name())
		}
		inner := z.take(z.mine, 1, holdfast.WithWait(0))
		if again, err := z.mine.TryAcquire(h.Context(z.ctx()), 1, 0, 0); !errors.Is(err, holdfast.ErrNotAcquired) {
			z.Errorf("with the hold's context: got %v %v, want ErrNotAcquired: it takes permits of its own", again, err)
		}
		if free, held, err := z.other.Permits(z.ctx()); free != 0 || held != 3 || err != nil {
			z.Errorf("Permits: got %d free, %d held, %v", free, held, err)
		}
		z.mustUnlock(h)
		z.want("Err", h.Err(), holdfast.ErrUnlocked)
		z.want("a second Unlock", h.Unlock(z.ctx()), nil)
		z.mustUnlock(inner)
		z.wantFree(slack, 3)
		for _, n := range []int{0, -1, 1 << 40} {
			if _, err := z.mine.Acquire(z.ctx(), n); err == nil {
				z.Errorf("Acquire(%d): got no error", n)
			}
		}
		if _, err := z.mine.Acquire(z.ctx(), 1, holdfast.WithMinHold(time.Second)); err == nil {
			z.Error("WithMinHold: got no error")
		}
	})
}

func TestHazardPermitHolderIsKilled(t *testing.T) {
	onEachSemaphore(t, 2, func(z *sem) {
		c := z.direct(holdfast.WithWatchdogTimeout(shortLease))
		z.mustUnlock(z.take(z.other, 1)) // once there are some
		z.take(z.make(c), 2)
		if err := c.Close(); err != nil {
			z.Fatal(err)
		}
		start := time.Now()
		z.mustUnlock(z.take(z.other, 2))
		z.wantWithin(shortLease, "Acquire", start)
		z.wantFree(slack, 2)
	}, holdfast.WithWatchdogTimeout(shortLease))
}

func TestHazardPermitOutlivesItsLease(t *testing.T) {
	onEachSemaphore(t, 1, func(z *sem) {
		h := z.take(z.mine, 1)
		_, err := z.other.TryAcquire(z.ctx(), 1, 3*shortLease, 0)
		z.want("TryAcquire for three leases", err, holdfast.ErrNotAcquired)
		z.want("the hold", h.Err(), nil)
		z.mustUnlock(h)
		z.wantFree(slack, 1)
	}, holdfast.WithWatchdogTimeout(shortLease))
}

// Who is cut off loses his permits in time, and gives nothing back that came back by itself.
func TestHazardPermitHolderIsCutOff(t *testing.T) {
	onEachSemaphore(t, 1, func(z *sem) {
		h := z.take(z.mine, 1)
		z.proxy.BlackHole(true)
		next := z.take(z.other, 1)
		z.want("the hold that was cut off", h.Err(), holdfast.ErrLost)
		z.proxy.BlackHole(false)
		z.want("its Unlock", h.Unlock(z.ctx()), holdfast.ErrLost)
		z.want("the next one", next.Err(), nil)
		z.mustUnlock(next)
		z.wantFree(2*time.Second, 1)
	}, holdfast.WithWatchdogTimeout(shortLease))
}

func TestHazardPermitsAreSetTwice(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		z.spoil(faultproxy.DropReply)
		var told atomic.Int64
		var callers sync.WaitGroup
		for i := range 10 {
			p := []pool{z.mine, z.other}[i%2]
			callers.Go(func() {
				did, err := p.TrySetPermits(z.ctx(), 5+i)
				z.want("TrySetPermits", err, nil)
				if did {
					told.Add(int64(5 + i))
				}
			})
		}
		callers.Wait()
		if free, _, err := z.other.Permits(z.ctx()); int64(free) != told.Load() || err != nil {
			z.Errorf("got %d permits, %v; those who were told that they set them say %d", free, err, told.Load())
		}
	})
}

func TestHazardPermitsWereNeverSet(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		_, err := z.mine.TryAcquire(z.ctx(), 1, 0, 0)
		z.want("TryAcquire", err, holdfast.ErrNotAcquired)
		if err == nil || !strings.Contains(err.Error(), "permits have not been set") {
			z.Errorf("got %v, want it to say that nobody has set the permits", err)
		}
		w := z.acquires(z.mine, 1)
		z.listens(1)
		if _, err := z.other.TrySetPermits(z.ctx(), 1); err != nil {
			z.Fatal(err)
		}
		z.gets(time.Second, w)
	})
}

// listens waits until so many wait for permits.
func (z *sem) listens(n int64) {
	z.Helper()
	redistest.Eventually(z, patience, "somebody waits", func() bool {
		reply, err := z.server.Do(z.ctx(), "PUBSUB", "NUMSUB", keys.SemaphoreChannel("orders")).Slice()
		return err == nil && reply[1].(int64) >= n
	})
}

// Of permits that were deleted each holder learns; made anew before that, they count.
func TestHazardPermitsAreDeleted(t *testing.T) {
	onEachSemaphore(t, 2, func(z *sem) {
		h := z.take(z.mine, 1)
		z.redis("DEL", "orders")
		one := z.take(z.other, 1) // sets them anew, and counts the one that is held
		third, err := z.other.TryAcquire(z.ctx(), 1, 0, 0)
		if err == nil && h.Err() == nil {
			z.Error("got a third permit of two, while both others are held")
		}
		if err == nil {
			z.mustUnlock(third)
		}
		z.mustUnlock(one)
		z.mustUnlock(h)
		z.wantFree(slack, 2)

		h = z.take(z.mine, 1)
		z.redis("FLUSHALL")
		z.waitFor(shortLease, "its holder learns of it", h.Done())
		z.want("Err", h.Err(), holdfast.ErrLost)
		z.mustUnlock(z.take(z.other, 2))
	}, holdfast.WithWatchdogTimeout(shortLease))
}

// A Java client that is told of fewer than one permit loses its listener.
func TestHazardPermitsBelowZero(t *testing.T) {
	onEachSemaphore(t, 2, func(z *sem) {
		z.mustUnlock(z.take(z.other, 1))
		told := z.server.Client(z).Subscribe(z.ctx(), keys.SemaphoreChannel("orders"))
		defer told.Close()
		if _, err := told.Receive(z.ctx()); err != nil {
			z.Fatal(err)
		}
		for _, n := range []int{-5, 2, 1, 3} { // to -3, -1, 0 and 3
			z.want("AddPermits", z.other.AddPermits(z.ctx(), n), nil)
		}
		message, err := told.ReceiveMessage(z.ctx())
		if err != nil || message.Payload != "3" {
			z.Errorf("got %v, %v, want nothing before the 3 that are free", message, err)
		}
	})
}

func TestHazardPermitManyAreNotOvertaken(t *testing.T) {
	onEachSemaphore(t, 3, func(z *sem) {
		ctx, cancel := context.WithCancel(z.ctx())
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				for ctx.Err() == nil {
					_ = z.mine.Do(ctx, 1, func(context.Context) error { time.Sleep(5 * time.Millisecond); return nil })
				}
			})
		}
		for range 3 {
			z.mustUnlock(z.take(z.mine, 3))
		}
		cancel()
		callers.Wait()
		z.wantFree(time.Second, 3)
	})
}

// Whatever is lost on its way, and executed or not: it counts once.
func TestHazardPermitCommandsAreLost(t *testing.T) {
	onEachSemaphore(t, 5, func(z *sem) {
		for _, loss := range losses {
			z.spoil(loss.decision)
			h := z.take(z.mine, 2)
			if free, _, err := z.other.Permits(z.ctx()); free != 3 && loss.executed || err != nil {
				redistest.Eventually(z, time.Second, "what was lost is taken back", func() bool {
					free, _, _ := z.other.Permits(z.ctx())
					return free == 3
				})
			}
			z.spoil(loss.decision)
			z.mustUnlock(h)
			z.wantFree(time.Second, 5)
			z.spoil(loss.decision)
			z.want("AddPermits", z.mine.AddPermits(z.ctx(), 1), nil)
			z.wantFree(slack, 6)
			z.want("AddPermits", z.other.AddPermits(z.ctx(), -1), nil)
		}
	})
}

func TestHazardPermitAcquireIsExecutedLate(t *testing.T) {
	onEachSemaphore(t, 2, func(z *sem) {
		z.mustUnlock(z.take(z.other, 2))
		gate := make(chan struct{})
		z.spoilAll(z.verb+"acquire", faultproxy.GateRequest(gate))
		_, err := z.mine.TryAcquire(z.ctx(), 2, 0, 0)
		z.wantSaid("TryAcquire", err)
		close(gate)
		z.wantFree(2*time.Second, 2)
	})
}

func TestHazardPermitCancelledAtAnyInstant(t *testing.T) {
	onEachSemaphore(t, 2, func(z *sem) {
		for _, instant := range instants(100, 3*time.Millisecond) {
			ctx, cancel := context.WithTimeout(z.ctx(), instant)
			if h, err := z.mine.Acquire(ctx, 2); err == nil {
				z.mustUnlock(h)
			}
			cancel()
		}
		z.wantFree(2*time.Second, 2)
		redistest.Eventually(z, 2*time.Second, "nobody holds any", func() bool {
			return !z.exists(keys.PermitHolders("orders")) && !z.exists(keys.PermitTimeouts("orders"))
		})
	})
}

func TestHazardPermitIsReleasedByAnother(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t, holdfast.WithWatchdogTimeout(shortLease))
		seats, others := z.client.PermitSemaphore("seats", holdfast.WithInitialPermits(3)), z.direct().PermitSemaphore("seats")
		h, err := seats.Acquire(z.ctx(), 2)
		z.want("Acquire", err, nil)
		z.want("Release", others.Release(z.ctx(), h.Owner()), nil)
		z.want("a second Release", others.Release(z.ctx(), h.Owner()), holdfast.ErrNotHeld)
		z.waitFor(shortLease, "its holder learns of it", h.Done())
		z.want("Err", h.Err(), holdfast.ErrLost)
		z.want("Unlock", h.Unlock(z.ctx()), holdfast.ErrLost)
		for _, ids := range [][]string{{}, {""}, {"x"}, {h.Owner() + ",x"}, {h.Owner()[:31]}} {
			if err := others.Release(z.ctx(), ids...); err == nil || errors.Is(err, holdfast.ErrNotHeld) {
				t.Errorf("Release(%q): got %v, want that this is no id", ids, err)
			}
		}
		z.want("SetPermits", seats.SetPermits(z.ctx(), 7), nil)
		if free, held, err := others.Permits(z.ctx()); free != 7 || held != 0 || err != nil {
			t.Errorf("got %d free, %d held, %v, want 7 and 0", free, held, err)
		}
		z.proxy.OnNew("EVALSHA", faultproxy.DropReply) // the second copy finds nothing, and is told what the first one did
		h, err = others.Acquire(z.ctx(), 1)
		z.want("Acquire", err, nil)
		z.want("Release whose reply is lost", seats.Release(z.ctx(), h.Owner()), nil)
	})
}

func TestDrainPermits(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		gpus := z.client.Semaphore("gpus", holdfast.WithInitialPermits(5))
		_, err := gpus.DrainPermits(z.ctx())
		z.want("DrainPermits before there are any", err, holdfast.ErrNotAcquired)
		one, err := gpus.Acquire(z.ctx(), 1)
		z.want("Acquire", err, nil)
		rest, err := gpus.DrainPermits(z.ctx())
		z.want("DrainPermits", err, nil)
		if rest.Count() != 4 {
			t.Errorf("got %d, want the 4 that were free", rest.Count())
		}
		_, err = gpus.DrainPermits(z.ctx())
		z.want("DrainPermits of none", err, holdfast.ErrNotAcquired)
		_, err = gpus.DrainPermits(z.ctx(), holdfast.WithWait(time.Second))
		if err == nil || errors.Is(err, holdfast.ErrNotAcquired) {
			t.Errorf("DrainPermits with a wait: got %v", err)
		}
		z.mustUnlock(rest)
		z.mustUnlock(one)
	})
}

// A wait that is over, or nearly, is one attempt.
func TestWaitsOfSemaphoresThatAreOver(t *testing.T) {
	onEachSemaphore(t, 1, func(z *sem) {
		for _, wait := range []time.Duration{math.MinInt64, -1, 1, time.Millisecond - 1} {
			h, err := z.mine.TryAcquire(z.ctx(), 1, wait, 0)
			z.want("TryAcquire with a wait of "+wait.String(), err, nil)
			z.want("Do without a permit", z.other.Do(z.ctx(), 1, func(context.Context) error { return nil }, holdfast.WithWait(wait)), holdfast.ErrNotAcquired)
			if h != nil {
				z.mustUnlock(h)
			}
		}
	})
}
