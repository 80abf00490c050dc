package engine_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/waitline"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/rlock"
)

// A several is a kind of lock that so many owners may have at once, beside no plain lock.
type several struct {
	rlock.Driver
	most    int
	sharing holding.Sharing
}

var enterSeveral = script.New("several.enter", `
local most = tonumber(ARGV[3])
if redis.call('HEXISTS', KEYS[1], 'most') == 0 and redis.call('EXISTS', KEYS[1]) == 1 or redis.call('HLEN', KEYS[1]) > most then
  return {0, redis.call('PTTL', KEYS[1])}
end
redis.call('HSET', KEYS[1], ARGV[2], 1, 'most', most)
redis.call('PEXPIRE', KEYS[1], ARGV[1])
return {1, 1}`)

func (several) Kind() string               { return "several" }
func (several) Side() waitline.Side        { return "several" }
func (s several) Sharing() holding.Sharing { return s.sharing }

func (s several) Acquire(key, owner string, lease time.Duration, _ int) script.Op {
	return script.Op{Script: enterSeveral, Keys: []string{key}, Args: []any{script.Milliseconds(lease), owner, s.most}}
}

// Nobody sleeps before a lock that is free: where several may have it, one who gets in lets others ask. Were they to wait as before
// a lock that one has, each would come five seconds after the one before.
func TestNobodySleepsBeforeALockThatSeveralMayHave(t *testing.T) {
	for _, c := range []several{{most: 5, sharing: holding.Counted}, {most: 40, sharing: holding.Shared}} {
		redistest.RunVirtual(t, map[holding.Sharing]string{holding.Counted: "counted", holding.Shared: "shared"}[c.sharing], func(t *testing.T) {
			server := redistest.Start(t)
			e := engine.New(engine.Config{
				Redis: server.Client(t), Program: script.NewProgram(slices.Concat(rlock.Verbs(), advisory.Scripts(), []*script.Script{enterSeveral})...), ID: "client", FirstOwner: 1,
				Watchdog: time.Minute, Logger: slog.New(slog.DiscardHandler), Retry: func() backoff.BackOff { return backoff.NewConstantBackOff(time.Second) },
			})
			defer e.Close()
			writer, err := rlock.New(e, "orders", "orders").Lock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			lock := e.NewLock(c, "orders", "orders", locking.LockOptions{})
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			var callers sync.WaitGroup
			holds := make([]locking.Hold, c.most)
			for i := range holds {
				callers.Go(func() {
					var err error
					if holds[i], err = lock.Lock(ctx); err != nil {
						t.Error(err)
					}
				})
			}
			redistest.Eventually(t, 10*time.Second, "the first one listens", func() bool {
				return server.Do(t.Context(), "PUBSUB", "NUMSUB", "redisson_lock__channel:{orders}").Val().([]any)[1] != int64(0)
			})
			if err := writer.Unlock(t.Context()); err != nil {
				t.Fatal(err)
			}
			callers.Wait() // all are in before the first one leaves
			if t.Failed() {
				return
			}
			if _, err := lock.TryLock(t.Context(), 10*time.Millisecond, 0); !errors.Is(err, locking.ErrNotAcquired) {
				t.Errorf("one more: got %v, want ErrNotAcquired", err)
			}
			next := make(chan error, 1)
			go func() {
				_, err := lock.Lock(ctx)
				next <- err
			}()
			if err := holds[0].Unlock(t.Context()); err != nil {
				t.Error(err)
			}
			if err := <-next; err != nil {
				t.Errorf("the next one, once one has left: %v", err)
			}
		})
	}
}

// Check tries the kinds that the client has made locks of, and each kind once.
func TestTheKindsThatWereUsed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.StartMiniredis(t)
		e := engine.New(engine.Config{Redis: server.Client(t), Program: script.NewProgram(rlock.Verbs()...), ID: "client", FirstOwner: 1, Logger: slog.New(slog.DiscardHandler)})
		defer e.Close()
		for range 3 {
			rlock.New(e, "orders", "orders")
			e.NewLock(several{}, "orders", "orders", locking.LockOptions{})
		}
		if used := e.UsedDrivers(); !slices.Equal(used, []engine.Driver{rlock.Driver{}, several{}}) {
			t.Errorf("got %v, want the plain lock and several", used)
		}
	})
}
