package holdfasttest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"go.uber.org/goleak"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/engine"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func redisOf(client *holdfast.Client) redis.UniversalClient {
	return engine.ResourceOf(engine.Single(client.RLock("a"))).Redis
}

func TestLeaderIsReplacedAfterALoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		events := make(chan string, 10)
		for i, c := range []*holdfast.Client{client, holdfasttest.NewPeer(t, client)} {
			// The last leader unlocks only after the test has returned.
			go holdfast.Lead(t.Context(), c.RLock("a"), func(ctx context.Context, _ holdfast.Hold) error {
				events <- fmt.Sprint(i, " leads")
				<-ctx.Done()
				return nil
			})
			synctest.Wait()
		}
		start := time.Now()
		holdfasttest.Lose(t, client.RLock("a"))
		if got := <-events + ", " + <-events; got != "0 leads, 1 leads" {
			t.Errorf("got %q, want each process to lead once", got)
		}
		wantWithin(t, "the election", start, 0)
	})
}

// latency is a go-redis hook that delays commands. In virtual time, local handoffs need
// it, because their window is a multiple of the round trip.
type latency struct{}

func (latency) DialHook(next redis.DialHook) redis.DialHook { return next }

func (latency) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (latency) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		time.Sleep(200 * time.Microsecond)
		return next(ctx, cmd)
	}
}

func TestLoseAfterALocalHandoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		redisOf(client).AddHook(latency{})
		lock, holds := client.RLock("a"), make(chan holdfast.Hold)
		free := holdfasttest.Busy(t, lock)
		for range 2 {
			go func() { holds <- must(lock.Lock(t.Context())) }()
		}
		time.Sleep(100 * time.Millisecond)
		free()
		first := <-holds
		synctest.Wait()
		wantError(t, "Unlock", first.Unlock(t.Context()), nil)
		second := <-holds
		if first.Owner() != second.Owner() {
			t.Fatalf("got owners %s and %s, want a handoff", first.Owner(), second.Owner())
		}

		holdfasttest.Lose(t, lock)
		wantError(t, "the first hold", first.Err(), holdfast.ErrUnlocked)
		wantError(t, "the second hold", second.Err(), holdfast.ErrLost)
		wantError(t, "the other process", lockSubject(holdfasttest.NewPeer(t, client).RLock("a")).tryOnce(t.Context()), nil)
	})
}

// Lose races with acquires, handoffs and releases here. A holder never finds that its
// predecessor still trusts the lock.
func TestLoseKeepsMutualExclusion(t *testing.T) {
	t.Parallel()
	client := holdfasttest.NewClient(t)
	ctx, stop := context.WithCancel(t.Context())
	var (
		workers sync.WaitGroup
		mu      sync.Mutex
		working = map[holdfast.Hold]bool{}
	)
	defer workers.Wait()
	defer stop()
	for _, c := range []*holdfast.Client{client, client, client, holdfasttest.NewPeer(t, client)} {
		workers.Go(func() {
			for ctx.Err() == nil {
				hold, err := c.RLock("a").Lock(ctx)
				if err != nil {
					continue
				}
				mu.Lock()
				for other := range working {
					if other.Err() == nil && hold.Err() == nil {
						t.Errorf("got the owners %s and %s, want one", other.Owner(), hold.Owner())
					}
				}
				working[hold] = true
				mu.Unlock()
				time.Sleep(200 * time.Microsecond)
				mu.Lock()
				delete(working, hold)
				mu.Unlock()
				_ = hold.Unlock(ctx)
			}
		})
	}
	for range 20 {
		holdfasttest.Lose(t, client.RLock("a"))
	}
}

func TestHolderCanRetryAsSoonAsItNoticesTheLoss(t *testing.T) {
	t.Parallel()
	lock := holdfasttest.NewClient(t).RLock("a")
	for range 20 {
		hold, retried := must(lock.Lock(t.Context())), make(chan error)
		go func() {
			<-hold.Done()
			retried <- lockSubject(lock).tryOnce(t.Context())
		}()
		holdfasttest.Lose(t, lock)
		wantError(t, "the next attempt", <-retried, nil)
	}
}

func TestLoseSelectsHolds(t *testing.T) {
	t.Parallel()
	client := holdfasttest.NewClient(t)
	peer, ctx := holdfasttest.NewPeer(t, client), t.Context()
	wantLost := func(what string, want []bool, holds ...holdfast.Hold) {
		t.Helper()
		for i, hold := range holds {
			if got := errors.Is(hold.Err(), holdfast.ErrLost); got != want[i] {
				t.Errorf("%s, hold %d: got %v, want lost: %v", what, i, hold.Err(), want[i])
			}
		}
	}

	gpus := client.Semaphore("gpus", holdfast.WithInitialPermits(4))
	holds := []holdfast.Hold{must(gpus.Acquire(ctx, 1)), must(gpus.Acquire(ctx, 1)), must(peer.Semaphore("gpus").Acquire(ctx, 2))}
	holdfasttest.Lose(t, holds[0])
	wantLost("one hold", []bool{true, false, false}, holds...)
	holdfasttest.Lose(t, gpus)
	wantLost("the semaphore", []bool{true, true, true}, holds...)
	if free, held, err := gpus.Permits(ctx); free != 4 || held != 0 {
		t.Errorf("got %d free and %d held permits (%v), want 4 and 0", free, held, err)
	}

	rw := client.ReadWriteLock("prices")
	write := must(rw.WriteLock().Lock(ctx))
	read := must(rw.ReadLock().Lock(write.Context(ctx)))
	holdfasttest.Lose(t, rw.ReadLock())
	wantLost("the read side", []bool{false, true}, write, read)
	read = must(rw.ReadLock().Lock(write.Context(ctx)))
	holdfasttest.Lose(t, rw)
	wantLost("both sides", []bool{true, true}, write, read)

	outer := must(client.FairLock("a").Lock(ctx))
	inner := must(client.FairLock("a").Lock(outer.Context(ctx)))
	holdfasttest.Lose(t, client.RLock("a"))
	wantLost("reentrant holds, by name", []bool{true, true}, outer, inner)

	multi := client.MultiLock(client.RLock("a"), client.RLock("b"))
	hold := must(multi.Lock(ctx, holdfast.WithMinHold(time.Hour)))
	holdfasttest.Lose(t, client.RLock("a"))
	wantLost("a member", []bool{true}, hold)
	wantError(t, "the other member", lockSubject(peer.RLock("b")).tryOnce(ctx), nil)
}

func TestBusyTakesAllFreePermits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		for _, c := range []struct {
			size      int
			semaphore interface {
				holdfasttest.Target
				TrySetPermits(context.Context, int) (bool, error)
				Permits(context.Context) (free, held int, err error)
			}
		}{{1<<31 - 1, client.Semaphore("a")}, {1<<31 - 1, client.PermitSemaphore("b")}} {
			_, err := c.semaphore.TrySetPermits(t.Context(), c.size)
			wantError(t, "TrySetPermits", err, nil)
			free := holdfasttest.Busy(t, c.semaphore)
			if got, held, err := c.semaphore.Permits(t.Context()); got != 0 || held != c.size {
				t.Errorf("got %d free and %d held permits (%v), want 0 and %d", got, held, err, c.size)
			}
			free()
			if got, _, err := c.semaphore.Permits(t.Context()); got != c.size {
				t.Errorf("got %d free permits (%v), want %d", got, err, c.size)
			}
		}
	})
}

func TestBusyPermitsCountTowardANewSize(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		gpus := holdfasttest.NewClient(t).PermitSemaphore("gpus", holdfast.WithInitialPermits(10))
		wantPermits := func(when string, wantFree, wantHeld int) {
			t.Helper()
			if free, held, err := gpus.Permits(ctx); free != wantFree || held != wantHeld {
				t.Errorf("%s: got %d free and %d held permits (%v), want %d and %d", when, free, held, err, wantFree, wantHeld)
			}
		}
		ours := must(gpus.Acquire(ctx, 2))
		freeFirst := holdfasttest.Busy(t, gpus)
		wantError(t, "SetPermits", gpus.SetPermits(ctx, 15), nil)
		wantPermits("after SetPermits", 5, 10)
		freeSecond := holdfasttest.Busy(t, gpus)
		freeFirst()
		wantPermits("after the first free", 8, 7)
		freeSecond()
		wantError(t, "Unlock", ours.Unlock(ctx), nil)
		wantPermits("at the end", 15, 0)
	})
}

func TestBusyOutlastsClientLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t, holdfast.WithDefaultMaxHold(time.Second))
		gpus := client.Semaphore("a", holdfast.WithInitialPermits(3), holdfast.WithIdleExpiry(time.Minute))
		free := holdfasttest.Busy(t, gpus)
		time.Sleep(time.Hour)
		wantError(t, "while busy", semaphoreSubject(gpus).tryOnce(t.Context()), holdfast.ErrNotAcquired)
		free()
		wantError(t, "when free", semaphoreSubject(gpus).tryOnce(t.Context()), nil)
	})
}

func TestDeadlockBetweenPeersIsDetected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t, holdfast.WithDeadlockDetection())
		results := make(chan error)
		nest := func(c *holdfast.Client, outer, inner string) {
			results <- c.RLock(outer).Do(t.Context(), func(ctx context.Context) error {
				time.Sleep(time.Millisecond)
				return lockSubject(c.RLock(inner)).pass(ctx, holdfast.WithWait(time.Minute))
			})
		}
		go nest(client, "a", "b")
		go nest(holdfasttest.NewPeer(t, client), "b", "a")
		wantError(t, "the two calls", errors.Join(<-results, <-results), holdfast.ErrDeadlock)
	})
}

func TestFreeAfterTheTestDoesNothing(t *testing.T) {
	t.Parallel()
	var free func()
	r := record(func(t testing.TB) { free = holdfasttest.Busy(t, holdfasttest.NewClient(t).RLock("a")) })
	free()
	wantFailures(t, r)
}

func TestLongOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		hold := must(client.RLock("a").Lock(t.Context()))
		free := holdfasttest.Busy(t, client.FairLock("b"))
		waiter := lockSubject(client.FairLock("b")).startWaiter(t, time.Second)

		holdfasttest.Down(t, client)
		_, err := client.RLock("a").IsLocked(t.Context())
		wantError(t, "IsLocked", err, holdfast.ErrUnavailable)
		if err := client.Check(t.Context()); err == nil {
			t.Error("Check: got nil, want an error")
		}
		free()
		time.Sleep(time.Minute)
		wantError(t, "the hold", hold.Err(), holdfast.ErrLost)

		start := time.Now()
		holdfasttest.Up(t, client)
		wantError(t, "waiter", <-waiter, nil)
		wantWithin(t, "resuming the waiter", start, 20*time.Millisecond)
		wantError(t, "the expired lock", lockSubject(client.RLock("a")).tryOnce(t.Context()), nil)
		wantError(t, "Check", client.Check(t.Context()), nil)
	})
}

func TestQuorumSurvivesAMinority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := clients{holdfasttest.NewClient(t), holdfasttest.NewClient(t), holdfasttest.NewClient(t)}
		holdfasttest.Down(t, c[2])
		hold := must(quorum(c, nil).Lock(t.Context()))
		holdfasttest.Up(t, c[2])
		time.Sleep(15 * time.Second) // the hold acquires the third member
		holdfasttest.Lose(t, c[0].RLock("a"))
		wantError(t, "with two members", hold.Err(), nil)
		holdfasttest.Lose(t, c[1].RLock("a"))
		wantError(t, "with one member", hold.Err(), holdfast.ErrLost)
	})
}

func TestQuorumInRealTime(t *testing.T) {
	t.Parallel()
	lock := quorum(clients{holdfasttest.NewClient(t), holdfasttest.NewClient(t), holdfasttest.NewClient(t)}, nil)
	for range 3 {
		holdfasttest.Busy(t, lock)()
		wantError(t, "Do", lock.Do(t.Context(), func(ctx context.Context) error {
			holdfasttest.Lose(t, lock)
			wantError(t, "the context's cause", context.Cause(ctx), holdfast.ErrLost)
			return nil
		}), holdfast.ErrLost)
	}
}

func TestLargePipelineDoesNotBlock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, err := redisOf(holdfasttest.NewClient(t)).Pipelined(t.Context(), func(p redis.Pipeliner) error {
			for range 100 {
				p.Echo(t.Context(), strings.Repeat("x", 1000))
			}
			return nil
		})
		wantError(t, "the pipeline", err, nil)
	})
}

func TestBusyAndDownEndWithTheirSubtest(t *testing.T) {
	t.Parallel()
	client := holdfasttest.NewClient(t)
	order := client.RLock("a")
	t.Run("busy", func(t *testing.T) { holdfasttest.Busy(t, order) })
	t.Run("down", func(t *testing.T) { holdfasttest.Down(t, client) })
	wantError(t, "Do", order.Do(t.Context(), func(context.Context) error { return nil }, holdfast.WithWait(0)), nil)
}
