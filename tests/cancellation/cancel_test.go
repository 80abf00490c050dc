package cancellation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestHazardCancelledAtAnyInstant(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		gates := make(chan chan struct{}, 1)
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			select {
			case gate := <-gates:
				if c.N%2 == 0 {
					return faultproxy.GateRequest(gate)
				}
				return faultproxy.Gate(gate)
			default:
				return faultproxy.Pass
			}
		})
		for i, instant := range fixture.RandomDelays(300, 3*time.Millisecond) {
			gate := make(chan struct{})
			if i%3 == 0 {
				gates <- gate // the next command hangs until after the cancelling
			}
			z.AcquireAndCancel(z.Lock, instant)
			close(gate)
			select {
			case <-gates:
			default:
			}
		}
		z.Proxy.Decide(nil)
		z.AwaitFree(2 * time.Second)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

var cancellations = flag.Int64("hazard.cancellations", 0,
	"how many calls TestHazardCancelledByTheThousand cancels; 0: as many as three seconds take")

// Callers of all kinds leave at random instants, many at once: before their question is
// sent, while it is under way, in the queue, while the lock is being handed to them. Nobody
// is inside beside another one, and nothing is left: no key, no place in a queue, no
// subscription; goroutines are counted when all tests are done.
func TestHazardCancelledByTheThousand(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	z := fixture.New(t)
	var locks []holdfast.Lock
	var registers []*fixture.OverlapCounter // one for each name: two clients have each of them
	for c := range 2 {
		client := z.DirectClient()
		for i := range 4 {
			locks = append(locks, client.RLock(fmt.Sprint("orders", i)), client.FairLock(fmt.Sprint("fair", i)))
			if c == 0 {
				registers = append(registers, new(fixture.OverlapCounter), new(fixture.OverlapCounter))
			}
		}
	}
	var cancelled, acquired, failed atomic.Int64
	var callers sync.WaitGroup
	enough := func() bool {
		if *cancellations == 0 {
			return cancelled.Load() >= 5000 && acquired.Load() > 0
		}
		return cancelled.Load() >= *cancellations
	}
	for n := range uint64(32) {
		callers.Go(func() {
			random := rand.New(rand.NewPCG(2026, n))
			for failed.Load() == 0 && !enough() {
				i := random.IntN(len(locks))
				ctx, cancel := context.WithCancel(context.Background())
				timer := time.AfterFunc(time.Microsecond<<random.IntN(14)+time.Duration(random.IntN(1000)), cancel) // up to 8 ms
				h, err := locks[i].Lock(ctx)
				timer.Stop()
				cancel()
				switch {
				case err == nil:
					acquired.Add(1)
					registers[i%len(registers)].Enter()
					registers[i%len(registers)].Leave()
					if err := h.Unlock(ctx); err != nil {
						failed.Add(1)
						z.Errorf("Unlock: %v", err)
					}
				case !errors.Is(err, context.Canceled), errors.Is(err, holdfast.ErrNotAcquired):
					failed.Add(1)
					z.Errorf("a cancelled Lock: got %v, want context.Canceled", err)
				default:
					cancelled.Add(1)
				}
			}
		})
	}
	callers.Wait()
	if acquired.Load() == 0 {
		z.Error("nobody ever acquired: the cancelling met no grant")
	}
	for i, r := range registers {
		if n := r.Overlaps.Load(); n > 0 {
			z.Errorf("%s: %d overlaps, want none", locks[i].Name(), n)
		}
	}
	z.Logf("%d cancelled, %d acquired", cancelled.Load(), acquired.Load())
	redistest.Eventually(z, 5*time.Second, "nothing is left", func() bool {
		keys, err := z.Server.Do(z.Ctx(), "KEYS", "*").StringSlice()
		channels, err2 := z.Server.Do(z.Ctx(), "PUBSUB", "CHANNELS").Slice()
		return err == nil && err2 == nil && len(keys) == 0 && len(channels) == 0
	})
}

// The outer hold survives whatever becomes of re-entries that are cancelled.
func TestHazardReentryIsCancelledAtAnyInstant(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		gates := make(chan chan struct{}, 1)
		z.Proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			select {
			case gate := <-gates:
				if c.N%2 == 0 {
					return faultproxy.GateRequest(gate)
				}
				return faultproxy.Gate(gate)
			default:
				return faultproxy.Pass
			}
		})
		for i, instant := range fixture.RandomDelays(100, 2*time.Millisecond) {
			gate := make(chan struct{})
			if i%4 == 0 {
				gates <- gate
			}
			ctx, cancel := context.WithCancel(outer.Context(context.Background()))
			timer := time.AfterFunc(instant, cancel)
			inner, err := z.Lock.Lock(ctx)
			timer.Stop()
			cancel()
			close(gate)
			if err == nil {
				z.WantError("inner Unlock", inner.Unlock(z.Ctx()), nil)
			} else if !errors.Is(err, context.Canceled) {
				z.Errorf("a cancelled re-entry: %v", err)
			}
			z.WantError("the outer hold", outer.Err(), nil)
			select {
			case <-gates:
			default:
			}
		}
		z.Proxy.Decide(nil)
		if got := z.Owners(); len(got) != 1 || got[outer.Owner()] == "" {
			z.Errorf("in Redis: got %v, want the outer owner alone", got)
		}
		z.MustUnlock(outer)
		z.AwaitFree(2 * time.Second)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// The outer hold is unlocked while a re-entry hangs, and the re-entry is executed after
// that: it finds the hold gone and takes nothing.
func TestHazardReentryHangsDuringUnlock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		outer := z.MustLock(z.Lock)
		gate := make(chan struct{})
		z.InjectFault(faultproxy.GateRequest(gate))
		w := fixture.StartWaiter(outer.Context(z.Ctx()), z.Lock)
		redistest.Eventually(z, fixture.Timeout, "the re-entry hangs", func() bool { return len(z.Proxy.Log()) > 0 })
		start := time.Now()
		z.WantError("Unlock", outer.Unlock(z.Ctx()), nil)
		z.WantWithin(3*time.Second, "Unlock", start)
		z.Await(3*time.Second, "the re-entry returns", w.Done)
		if w.Err == nil { // it came first: the lock is its
			z.WantCount(w.Hold, "1")
			z.MustUnlock(w.Hold)
		}
		close(gate)
		z.AwaitFree(2 * time.Second)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

func TestHazardCancelledWhileWaiting(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		held := z.MustLock(z.Other)
		var waiters sync.WaitGroup
		for _, instant := range fixture.RandomDelays(100, 300*time.Millisecond) {
			waiters.Go(func() { z.AcquireAndCancel(z.Lock, instant) })
		}
		waiters.Wait()
		z.WantCount(held, "1")
		z.MustUnlock(held)
		z.AwaitFree(time.Second)
		redistest.Eventually(z, 3*time.Second, "nobody is subscribed", func() bool { return z.Subscribers() == 0 })
	})
}

func TestHazardCancelledInABlackHole(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Proxy.BlackHole(true)
		var callers sync.WaitGroup
		for i, instant := range fixture.RandomDelays(50, 500*time.Millisecond) {
			callers.Go(func() { z.AcquireAndCancel(z.Client.RLock(fmt.Sprint("orders", i)), instant) })
		}
		callers.Wait()
		z.Proxy.BlackHole(false)
		redistest.Eventually(z, 3*time.Second, "nothing is locked", func() bool {
			n, err := z.Server.Do(z.Ctx(), "DBSIZE").Int()
			return err == nil && n == 0
		})
	})
}

func TestHazardTryLockInABlackHole(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		fresh := z.NewClient(z.Dial(z.Proxy.Addr())).RLock("orders") // has no connection yet
		z.Proxy.BlackHole(true)
		for name, l := range map[string]holdfast.Lock{"a connection that fell silent": z.Lock, "no connection yet": fresh} {
			start := time.Now()
			_, err := l.TryLock(z.Ctx(), 200*time.Millisecond, 0)
			z.WantRefusal(name, err, "did not answer")
			if took := time.Since(start); took < 190*time.Millisecond || took > 200*time.Millisecond+fixture.Slack {
				z.Errorf("%s: TryLock(200ms) took %v", name, took)
			}
			start = time.Now()
			_, err = l.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal(name, err)
			z.WantWithin(3*time.Second, "one attempt", start)
		}
	})
}

// A waiter that was told "taken" before the silence knows why it goes without, also if its last question was given up just before its wait ended.
func TestHazardSilenceWhileWaiting(t *testing.T) {
	t.Parallel()
	for wait := fixture.ReadTimeout; wait < 3*fixture.ReadTimeout; wait += fixture.ReadTimeout / 20 {
		redistest.RunVirtual(t, wait.String(), func(t *testing.T) {
			z := fixture.New(t)
			z.MustLock(z.Other)
			result := make(chan error)
			go func() { // ends with its wait
				_, err := z.Lock.TryLock(context.Background(), wait, 0)
				result <- err
			}()
			redistest.Eventually(z, fixture.Timeout, "it waits", func() bool { return z.Subscribers() > 0 })
			z.Proxy.BlackHole(true)
			z.WantError("TryLock", <-result, holdfast.ErrNotAcquired)
		})
	}
}

func TestHazardUnlockWithAnEndedContext(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		ctx, cancel := context.WithCancel(z.Ctx())
		h, err := z.Lock.Lock(ctx)
		if err != nil {
			z.Fatal(err)
		}
		cancel()
		z.WantError("the hold", h.Err(), nil)
		z.WantError("Unlock", h.Unlock(ctx), nil)
		if z.Exists("orders") {
			z.Errorf("after Unlock: got %v, want nothing", z.Owners())
		}
	})
}

// The grant is on its way back while the caller leaves: it is taken back.
func TestHazardGrantRacesCancel(t *testing.T) {
	t.Parallel()
	for name, delay := range map[string]time.Duration{
		"the reply comes soon":                     0,
		"the reply comes after the client gave up": 2 * fixture.ReadTimeout,
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			gate := make(chan struct{})
			z.InjectFault(faultproxy.Gate(gate))
			ctx, cancel := context.WithCancel(z.Ctx())
			w := fixture.StartWaiter(ctx, z.Lock)
			redistest.Eventually(z, fixture.Timeout, "it is granted", func() bool { return len(z.Proxy.Log()) > 0 })
			start := time.Now()
			cancel()
			z.Await(fixture.CancelLatency, "Lock returns", w.Done)
			z.WantError("Lock", w.Err, context.Canceled)
			time.AfterFunc(delay, func() { close(gate) }) // the delay is the scene
			z.AwaitFree(time.Second)
			z.WantWithin(time.Second, "the way to freedom", start)
			z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
		})
	}
}

// The acquire is executed after the caller has gone and the undo has been answered
// "gone": the undo comes again.
func TestHazardAcquireIsExecutedLate(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(z *fixture.Env) error{
		"the caller is cancelled": func(z *fixture.Env) error {
			ctx, cancel := context.WithTimeout(z.Ctx(), 50*time.Millisecond)
			defer cancel()
			_, err := z.Lock.Lock(ctx)
			return err
		},
		"the client times out": func(z *fixture.Env) error {
			_, err := z.Lock.TryLock(z.Ctx(), 0, 0)
			return err
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			monitor := z.Server.Monitor(t)
			gate := make(chan struct{})
			z.InjectFaults("rlock.acquire", faultproxy.GateRequest(gate))
			z.WantRefusal(name, call(z))
			ran := func(command string) (n int) {
				for _, line := range monitor() {
					if line == command {
						n++
					}
				}
				return n
			}
			owner := ""
			redistest.Eventually(z, fixture.Timeout, "the undo names the owner", func() bool {
				owner = ownerOfFirst(monitor())
				return owner != ""
			})
			gone := fmt.Sprintf(`lua "HDEL" "orders" %q`, owner)
			redistest.Eventually(z, fixture.Timeout, "the undo is told \"gone\"", func() bool { return ran(gone) >= 2 })
			close(gate)
			taken := fmt.Sprintf(`lua "HSET" "orders" %q "1"`, owner)
			redistest.Eventually(z, fixture.Timeout, "the acquire is executed", func() bool { return ran(taken) >= 1 }) // by one copy after the other
			z.AwaitFree(1500 * time.Millisecond)
		})
	}
}

// ownerOfFirst finds whose field the first command on "orders" is about.
func ownerOfFirst(lines []string) string {
	for _, line := range lines {
		var owner string
		if n, _ := fmt.Sscanf(line, `lua "HDEL" "orders" %q`, &owner); n == 1 {
			return owner
		}
	}
	return ""
}

func TestHazardServerIsDown(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		// The kernel refuses its dials, a proxy would accept them. By default go-redis tries for 0.4 s.
		rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.DialerRetries = 1 })
		lock := z.NewClient(rdb).RLock("orders")
		z.Server.Kill()
		start := time.Now()
		_, err := lock.TryLock(z.Ctx(), 500*time.Millisecond, 0)
		z.WantRefusal("TryLock(500ms)", err, "connection refused")
		z.WantWithin(500*time.Millisecond, "TryLock(500ms)", start)
		_, err = lock.TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock(0)", err, "connection refused")
		w := fixture.StartWaiter(z.Ctx(), lock)
		if err := z.Server.Restart(); err != nil {
			z.Fatal(err)
		}
		z.AwaitAndUnlock(3*time.Second, w)
	})
}

func TestHazardPoolIsExhausted(t *testing.T) {
	t.Parallel()
	z := fixture.New(t)
	rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.PoolSize, o.PoolTimeout = 1, 100*time.Millisecond })
	lock := z.NewClient(rdb).RLock("orders")
	hog := make(chan error)
	go func() { hog <- rdb.BLPop(context.Background(), 0, "nothing").Err() }() // ends with the push below
	redistest.Eventually(z, fixture.Timeout, "the pool is empty", func() bool { return rdb.PoolStats().IdleConns == 0 && rdb.PoolStats().TotalConns == 1 })
	_, err := lock.TryLock(z.Ctx(), redistest.ShortLease, 0)
	z.WantRefusal("TryLock", err, "pool")
	w := fixture.StartWaiter(z.Ctx(), lock)
	z.Exec("RPUSH", "nothing", "x")
	z.WantError("the hog", <-hog, nil)
	z.AwaitAndUnlock(3*time.Second, w)
}
