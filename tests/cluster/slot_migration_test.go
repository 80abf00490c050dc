package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Eight clients compete for two locks while their slot moves back and forth. No call
// fails, no critical sections overlap, and the clients make progress after each move.
func TestLocksStayExclusiveWhileTheirSlotMigrates(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	const moves = 6
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	callCtx, cancelCalls := context.WithTimeout(context.Background(), moves*fixture.Timeout)
	defer cancelCalls()
	var inside [2]fixture.OverlapCounter
	var slowest [len(inside)]time.Duration // not atomic, so that the race detector checks the locks
	var workers sync.WaitGroup
	for i := range 8 {
		which := i % len(inside)
		l := z.Connect().RLock(fmt.Sprintf("{orders}:%d", which))
		workers.Go(func() {
			for ctx.Err() == nil {
				start := time.Now()
				h, err := l.Lock(callCtx)
				if err != nil {
					z.Errorf("Lock: %v", err)
					return
				}
				inside[which].Enter()
				slowest[which] = max(slowest[which], time.Since(start))
				inside[which].Leave()
				if err := h.Unlock(callCtx); err != nil {
					z.Errorf("Unlock: %v", err)
				}
			}
		})
	}
	from, to := ownerAndOther(z, "{orders}")
	turns := func() int64 { return inside[0].Turns.Load() + inside[1].Turns.Load() }
	for range moves {
		before := turns()
		z.Nodes.MoveSlot(t, keys.Slot("{orders}"), from, to)
		from, to = to, from
		redistest.Eventually(t, fixture.Timeout, "the workers make progress", func() bool { return turns() > before+20 })
		awaitSameEpoch(z, from, to)
	}
	cancel()
	workers.Wait()
	if n := inside[0].Overlaps.Load() + inside[1].Overlaps.Load(); n > 0 {
		z.Errorf("overlaps: got %d, want 0", n)
	}
	t.Logf("%d acquisitions, the slowest Lock took %v", turns(), max(slowest[0], slowest[1]).Round(time.Millisecond))
}

// The release and the countdown directly follow the migration, so the waiters may not
// have resubscribed yet. They must succeed even if they miss the message.
func TestSemaphoreAndLatchWaitersSurviveASlotMigration(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	semaphore := func() *holdfast.Semaphore {
		return z.Connect().Semaphore("{orders}:permits", holdfast.WithInitialPermits(1))
	}
	held, err := semaphore().Acquire(z.Ctx(), 1)
	z.WantError("Acquire", err, nil)
	latch := z.Connect().CountDownLatch("orders")
	_, err = latch.TrySetCount(z.Ctx(), 1)
	z.WantError("TrySetCount", err, nil)
	other, ctx := semaphore(), z.Ctx()
	acquired, opened := make(chan error, 1), make(chan error, 1)
	go func() { // both goroutines end with ctx at the latest
		h, err := other.Acquire(ctx, 1)
		if err == nil {
			err = h.Unlock(ctx)
		}
		acquired <- err
	}()
	go func() { opened <- z.Client.CountDownLatch("orders").Wait(ctx) }()
	time.Sleep(100 * time.Millisecond) // a waiter that is slower starts during the move
	from, to := ownerAndOther(z, "orders")
	z.Nodes.MoveSlot(t, keys.Slot("orders"), from, to)
	z.WantError("Unlock", held.Unlock(z.Ctx()), nil)
	z.WantError("CountDown", latch.CountDown(z.Ctx()), nil)
	for op, done := range map[string]chan error{"Acquire": acquired, "Wait": opened} {
		z.WantError(op, redistest.Await(t, fixture.Timeout, op+" returns", done), nil)
	}
}

// The writer also holds the read lock. The lock's key has migrated, but the reader's
// lease key has not. ForceUnlock must return ErrUnavailable instead of treating the
// reader as expired. After the migration it succeeds, and the read hold is still valid.
//
// The client makes no retries. Otherwise the first call could time out with a retry in
// flight, which might free the lock after the migration and before the second call.
func TestForceUnlockOfAWriteLockKeepsAReaderDuringAMigration(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	noRetries := holdfast.WithRetry(func() backoff.BackOff { return &backoff.StopBackOff{} })
	l := z.Connect(noRetries).ReadWriteLock("orders")
	write := z.MustLock(l.WriteLock())
	read, err := l.ReadLock().Lock(write.Context(z.Ctx()))
	z.WantError("Lock of the read lock", err, nil)
	from, to := ownerAndOther(z, "orders")
	slot := keys.Slot("orders")
	z.WantError("BeginMove", errors.Join(z.Nodes.BeginMove(z.Ctx(), slot, from, to), z.Nodes.MoveKeys(z.Ctx(), from, to, "orders")), nil)
	_, err = l.WriteLock().ForceUnlock(z.Ctx())
	z.WantError("ForceUnlock", err, holdfast.ErrUnavailable)
	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), slot, from, to), nil)
	if freed, err := l.WriteLock().ForceUnlock(z.Ctx()); !freed || err != nil {
		t.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
	}
	z.MustUnlock(read)
}

// interruptionWatcher returns a hook that closes seen when a migration interrupts a script.
func interruptionWatcher(seen chan<- struct{}) redis.Hook {
	var once sync.Once
	return redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		err := send()
		if text := cmds[0].String(); strings.Contains(text, "non local key") || strings.Contains(text, "rehashing of the slot") {
			once.Do(func() { close(seen) })
		}
		return err
	})
}

// These scripts start on a node that has all their declared keys, and then access a key
// that it lacks. Each server has its own wording for that error. The call must succeed
// once the migration has finished.
func TestAScriptThatAMigrationInterruptsIsRetried(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 2, 0)
	// A scenario returns the call to interrupt, and the keys that migrate before it.
	type scenario func(z *fixture.Cluster, name string) (call func() error, moved []string)
	one := holdfast.WithInitialPermits(1)
	readerUnlocks := func(onTarget bool) scenario {
		return func(z *fixture.Cluster, name string) (func() error, []string) {
			read := z.Client.ReadWriteLock(name).ReadLock()
			own, other := z.MustLock(read), z.MustLock(read)
			lease := func(h holdfast.Hold) string { return "{" + name + "}:" + h.Owner() + ":rwlock_timeout:1" }
			unlock := func() error { return own.Unlock(z.Ctx()) }
			if onTarget {
				return unlock, []string{name, lease(own)}
			}
			return unlock, []string{lease(other)}
		}
	}
	for name, prepare := range map[string]scenario{
		"reclaiming an expired permit": func(z *fixture.Cluster, name string) (func() error, []string) {
			z.Server = cluster.MasterOf(name)
			z.Exec("SET", name, 0)
			z.Exec("ZADD", "holdfast_permits:{"+name+"}", 1, "dead/1")
			return func() error {
				_, err := z.Client.Semaphore(name).Acquire(z.Ctx(), 1)
				return err
			}, nil
		},
		"the last Unlock with idle expiry": func(z *fixture.Cluster, name string) (func() error, []string) {
			h, err := z.Client.Semaphore(name, one, holdfast.WithIdleExpiry(time.Minute)).Acquire(z.Ctx(), 1)
			if err != nil {
				z.Fatal(err)
			}
			return func() error { return h.Unlock(z.Ctx()) }, nil
		},
		"a reader unlocks on the source": readerUnlocks(false),
		"a reader unlocks on the target": readerUnlocks(true),
	} {
		t.Run(name, func(t *testing.T) {
			z := &fixture.Cluster{Env: &fixture.Env{T: t}, Nodes: cluster}
			rdb, seen := cluster.Client(t), make(chan struct{})
			rdb.AddHook(interruptionWatcher(seen))
			z.Client = z.NewClient(rdb)
			call, moved := prepare(z, name)
			from, to := ownerAndOther(z, name)
			slot, result := keys.Slot(name), make(chan error, 1)
			z.WantError("BeginMove", errors.Join(cluster.BeginMove(z.Ctx(), slot, from, to), cluster.MoveKeys(z.Ctx(), from, to, moved...)), nil)
			go func() { result <- call() }()
			z.Await(fixture.Timeout, "the script is interrupted", seen)
			z.WantError("FinishMove", cluster.FinishMove(z.Ctx(), slot, from, to), nil)
			z.WantError("the call", redistest.Await(t, fixture.Timeout, "the call returns", result), nil)
			awaitSameEpoch(z, from, to)
		})
	}
}

// A hold has two permits, of which the second was already released by its ID. During a
// migration, Unlock empties the set of holders with the first. Its script must not fail
// on the second, because a retry could not detect that the first has not been counted as
// free. Unlock returns ErrLost, and both permits are free afterwards.
func TestAReleaseDuringAMigrationLeaksNoPermit(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	s := z.Client.PermitSemaphore("orders", holdfast.WithInitialPermits(2))
	h, err := s.Acquire(z.Ctx(), 2)
	if err != nil {
		t.Fatal(err)
	}
	z.WantError("Release", s.Release(z.Ctx(), strings.Split(h.Owner(), ",")[1]), nil)
	from, to := ownerAndOther(z, "orders")
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), keys.Slot("orders"), from, to), nil)
	z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
	z.WantError("FinishMove", z.Nodes.FinishMove(z.Ctx(), keys.Slot("orders"), from, to), nil)
	if free, held, err := s.Permits(z.Ctx()); free != 2 || held != 0 || err != nil {
		t.Errorf("got %d free and %d held permits, %v, want 2 and 0", free, held, err)
	}
}
