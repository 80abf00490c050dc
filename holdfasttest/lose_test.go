package holdfasttest_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// latency is a go-redis hook that delays commands. In virtual time, local handoffs need
// it, because their window is a multiple of the round trip.
var latency = redistest.Hook{Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
	time.Sleep(200 * time.Microsecond)
	return next(ctx, cmd)
}}

// A lock passes directly between two callers of one client, so both holds have the same
// owner. After Lose, the first still reports ErrUnlocked, the second reports ErrLost, and
// another process can acquire the lock.
func TestLoseEndsOnlyTheCurrentHoldAfterALocalHandoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		redisOf(client).AddHook(latency)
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

// Lose runs concurrently with acquires, handoffs and releases. Two holds are never valid
// at the same time.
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

// Lose frees the lock early enough that a single attempt succeeds right after the hold's
// Done channel is closed.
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

// The target may be one hold, a semaphore, one or both sides of a read/write lock,
// another lock with the same name, or a member of a multi lock. Other holds stay valid.
// Lost permits and the multi lock's other member become free.
func TestLoseEndsExactlyTheHoldsThatItsTargetIdentifies(t *testing.T) {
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
