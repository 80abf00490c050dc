package setnx

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const (
	oldName, newName = "orders", "lock:orders"

	ttl          = 8 * time.Second
	pollInterval = 7 * time.Millisecond
	workTime     = 10 * time.Millisecond
)

// An oldLock waits for oldName.
type oldLock func(ctx context.Context, rdb *redis.Client) (unlock func() error, err error)

var oldLocks = map[string]oldLock{
	"redsync": func(ctx context.Context, rdb *redis.Client) (func() error, error) {
		m := redsync.New(goredis.NewPool(rdb)).NewMutex(oldName, redsync.WithTries(1000), redsync.WithRetryDelay(pollInterval))
		return func() error { _, err := m.UnlockContext(ctx); return err }, m.LockContext(ctx)
	},
	"redislock": func(ctx context.Context, rdb *redis.Client) (func() error, error) {
		l, err := redislock.Obtain(ctx, rdb, oldName, ttl, &redislock.Options{RetryStrategy: redislock.LinearBackoff(pollInterval)})
		return func() error { return l.Release(ctx) }, err
	},
	"SET NX": func(ctx context.Context, rdb *redis.Client) (func() error, error) {
		const release = `return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])`
		for token := rand.Text(); ; time.Sleep(pollInterval) {
			if ok, err := rdb.SetNX(ctx, oldName, token, ttl).Result(); ok || err != nil {
				return func() error { return rdb.Eval(ctx, release, []string{oldName}, token).Err() }, err
			}
		}
	},
}

// A worker is one process. Its methods are the three releases of the service.
type worker struct {
	rdb    *redis.Client
	client *holdfast.Client
	old    oldLock
}

func (w worker) oldOnly(ctx context.Context, work func(context.Context) error) error {
	unlock, err := w.old(ctx, w.rdb)
	if err != nil {
		return err
	}
	return errors.Join(work(ctx), unlock())
}

func (w worker) both(ctx context.Context, work func(context.Context) error) error {
	return WithBothLocks(ctx, w.client.RLock(newName), w.oldOnly, work)
}

func (w worker) newOnly(ctx context.Context, work func(context.Context) error) error {
	return w.client.RLock(newName).Do(ctx, work)
}

// forEachOldLock runs test in virtual time. The workers of one run share a server.
func forEachOldLock(t *testing.T, test func(t *testing.T, start func() worker)) {
	for name, old := range oldLocks {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t)
			test(t, func() worker {
				rdb := server.Client(t)
				client, err := holdfast.New(rdb)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = client.Close() })
				return worker{rdb, client, old}
			})
		})
	}
}

// compete gives each worker 20 turns, all of which must succeed. It returns how many
// began during another turn.
func compete(t *testing.T, workers ...LockFunc) int64 {
	var working, overlaps atomic.Int64
	work := func(context.Context) error {
		if working.Add(1) > 1 {
			overlaps.Add(1)
		}
		time.Sleep(workTime)
		working.Add(-1)
		return nil
	}
	var all sync.WaitGroup
	for i, withLock := range workers {
		all.Go(func() {
			for range 20 {
				if err := withLock(t.Context(), work); err != nil {
					t.Errorf("worker %d: got %v, want nil", i, err)
				}
				time.Sleep(2 * workTime) // gives the polling workers a chance
			}
		})
	}
	all.Wait()
	return overlaps.Load()
}

func TestConsecutiveReleasesExcludeEachOther(t *testing.T) {
	forEachOldLock(t, func(t *testing.T, start func() worker) {
		if got := compete(t, start().oldOnly, start().oldOnly, start().both, start().both); got != 0 {
			t.Errorf("adding the new lock: got %d overlaps, want 0", got)
		}
		if got := compete(t, start().both, start().both, start().newOnly, start().newOnly); got != 0 {
			t.Errorf("removing the old lock: got %d overlaps, want 0", got)
		}
	})
}

func TestMerelyRenamingTheLockLosesExclusion(t *testing.T) {
	forEachOldLock(t, func(t *testing.T, start func() worker) {
		if compete(t, start().oldOnly, start().oldOnly, start().newOnly, start().newOnly) == 0 {
			t.Error("got no overlap, want some")
		}
	})
}

func TestKeepingTheNameFailsAndPointsToTheRecipe(t *testing.T) {
	forEachOldLock(t, func(t *testing.T, start func() worker) {
		err := start().oldOnly(t.Context(), func(ctx context.Context) error {
			_, err := start().client.RLock(oldName).Lock(ctx)
			return err
		})
		if !redis.HasErrorPrefix(err, "WRONGTYPE") || !strings.Contains(err.Error(), "docs/recipes.md") {
			t.Errorf("got %v, want WRONGTYPE with a link to the recipe", err)
		}
	})
}

func TestWithBothLocksReportsAnOutageOfTheNewLock(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		granted := func(ctx context.Context, work func(context.Context) error) error { return work(ctx) }
		err := WithBothLocks(t.Context(), s.Client.RLock(newName), granted, s.Work)
		if want := outage.WantError(when); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	})
}
