package inspect_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// newQuietClient is like newClient, but does not log the holds that are open when the
// test ends.
func newQuietClient(t *testing.T, rdb redis.UniversalClient, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(rdb, append([]holdfast.Option{
		holdfast.WithNameMapper(func(name string) string { return prefix + name }), holdfast.WithLogger(slog.New(slog.DiscardHandler)),
	}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// lockInOrder starts a goroutine that acquires locks a second apart, all with the same
// context and at the same line.
func lockInOrder(t *testing.T, locks ...holdfast.Lock) {
	go func() { // ends with the test
		for _, l := range locks {
			if _, err := l.Lock(t.Context()); err != nil {
				if t.Context().Err() == nil {
					t.Errorf("got %v, want the call to keep waiting", err)
				}
				return
			}
			select {
			case <-time.After(time.Second):
			case <-t.Context().Done():
			}
		}
	}()
}

// If a call in a cycle does not pass its hold's context, the cycle is possible but not
// confirmed. Ordinary contention and standby patterns are not reported at all. A possible
// cycle has its call sites and wait times, and WithDeadlockDetection fails none of its
// calls.
func TestCyclesWithoutHoldContextsAreReportedAsPossible(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		start               func(t *testing.T, p, q *holdfast.Client)
		confirmed, possible string
	}{
		"opposite orders, among other holds and waiters": {possible: "[a b] []", start: func(t *testing.T, p, q *holdfast.Client) {
			lockInOrder(t, p.RLock("leader"))
			lockInOrder(t, p.RLock("a"), p.RLock("b"))
			lockInOrder(t, q.RLock("b"), q.RLock("a"))
			time.Sleep(500 * time.Millisecond)
			lockInOrder(t, p.RLock("b"))
			lockInOrder(t, q.RLock("a"))
		}},
		"other types of lock": {possible: "[a b c d] []", start: func(t *testing.T, p, q *holdfast.Client) {
			lockInOrder(t, p.FairLock("a"), p.FencedLock("b"))
			lockInOrder(t, q.FencedLock("b"), q.ReadWriteLock("c").ReadLock())
			lockInOrder(t, p.ReadWriteLock("c").WriteLock(), p.MultiLock(p.RLock("d"), p.RLock("free")))
			lockInOrder(t, q.MultiLock(q.RLock("d"), q.RLock("e")), q.FairLock("a"))
		}},
		"one name twice": {possible: "[a] []; [rw] []", start: func(t *testing.T, p, _ *holdfast.Client) {
			lockInOrder(t, p.RLock("a"), p.RLock("a"))
			lockInOrder(t, p.ReadWriteLock("rw").ReadLock(), p.ReadWriteLock("rw").WriteLock())
		}},
		"one side is nested": {possible: "[a b] []", start: func(t *testing.T, p, q *holdfast.Client) {
			lockInOrder(t, p.RLock("a"), p.RLock("b"))
			startNested(t, q.RLock("b"), q.RLock("a"))
		}},
		"both sides are nested": {confirmed: "[a b] []", start: func(t *testing.T, p, q *holdfast.Client) {
			startNested(t, p.RLock("a"), p.RLock("b"))
			startNested(t, q.RLock("b"), q.RLock("a"))
		}},
		"the only holds, and waits on other goroutines": {possible: "[a b] []", start: func(t *testing.T, p, q *holdfast.Client) {
			hold(t, t.Context(), p.RLock("a"))
			hold(t, t.Context(), q.RLock("b"))
			lockInOrder(t, p.RLock("b"))
			lockInOrder(t, q.RLock("a"))
		}},
		"contention within a process": {start: func(t *testing.T, p, _ *holdfast.Client) {
			hold(t, t.Context(), p.RLock("a"))
			for range 3 {
				lockInOrder(t, p.RLock("a"))
			}
		}},
		"standbys for two partitions": {start: func(t *testing.T, p, q *holdfast.Client) { startStandbys(t, 2, p, q) }},
		"standbys for many":           {start: func(t *testing.T, p, q *holdfast.Client) { startStandbys(t, 20, p, q) }},
		"a chain behind a slow holder": {start: func(t *testing.T, p, q *holdfast.Client) {
			lockInOrder(t, p.RLock("slow"))
			lockInOrder(t, q.RLock("b"), q.RLock("slow"))
			lockInOrder(t, p.RLock("a"), p.RLock("b"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redistest.Virtual(t, func(t *testing.T) {
				rdb := redistest.Start(t).Client(t)
				var opts []holdfast.Option
				if test.confirmed == "" { // lockInOrder fails the test if a call becomes a victim
					opts = append(opts, holdfast.WithDeadlockDetection())
				}
				test.start(t, newQuietClient(t, rdb, opts...), newQuietClient(t, rdb, opts...))
				time.Sleep(18 * time.Second) // the lists are older than a report of calls may be
				found, err := inspect.New(rdb, prefix).Deadlocks(t.Context())
				if err != nil || summary(found.Possible) != test.possible || summary(found.Confirmed) != test.confirmed {
					t.Errorf("got possible %q, confirmed %q, %v, want %q and %q",
						summary(found.Possible), summary(found.Confirmed), err, test.possible, test.confirmed)
				}
				for _, d := range found.Possible {
					for _, c := range d.Calls {
						if !strings.Contains(c.HoldSite, "_test.go:") || !strings.Contains(c.WaitSite, "_test.go:") || c.Waited < 15*time.Second {
							t.Errorf("got %q, %q and %v, want both call sites and the wait time", c.HoldSite, c.WaitSite, c.Waited)
						}
					}
				}
			})
		})
	}
}

// startStandbys makes two clients hold half of the partitions each, and wait for the
// rest.
func startStandbys(t *testing.T, partitions int, clients ...*holdfast.Client) {
	for turn := range 2 {
		for i := range partitions {
			lockInOrder(t, clients[(i+turn)%2].RLock(fmt.Sprint("partition", i)))
		}
		time.Sleep(time.Second)
	}
}

// Given a name, Deadlocks reports the possible cycle that the lock is in or stuck behind,
// and none for an unrelated lock. Once a key of the cycle is deleted, it reports none,
// although the clients' info still lists the cycle.
func TestAPossibleDeadlockOfNamedLocksEndsWithAForceUnlock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		rdb := redistest.Start(t).Client(t)
		r, p, q := inspect.New(rdb, prefix), newQuietClient(t, rdb), newQuietClient(t, rdb)
		lockInOrder(t, p.RLock("a"), p.RLock("b"))
		lockInOrder(t, q.RLock("b"), q.RLock("a"))
		lockInOrder(t, q.RLock("behind"), q.RLock("a"))
		lockInOrder(t, q.RLock("other"))
		time.Sleep(5 * time.Second)
		want := func(name, possible string) {
			t.Helper()
			if found, err := r.Deadlocks(t.Context(), name); err != nil || summary(found.Possible) != possible {
				t.Errorf("%s: got %q, %v, want %q", name, summary(found.Possible), err, possible)
			}
		}
		want("a", "[a b] []")
		want("behind", "[a b] [behind]")
		want("other", "")
		rdb.Del(t.Context(), prefix+"b") // the client keys still list the cycle
		want("a", "")
	})
}

// keyPrefixHook prepends the prefix to the keys of scripts that are not pipelined.
var keyPrefixHook = redistest.Hook{Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
	if args := cmd.Args(); strings.HasPrefix(cmd.Name(), "eval") {
		for i := range args[2].(int) {
			args[3+i] = fmt.Sprint(prefix, args[3+i])
		}
	}
	return next(ctx, cmd)
}}

// A go-redis hook adds the prefix, so the client publishes names without it. Deadlocks
// still finds a confirmed and a possible cycle, with and without names.
func TestDeadlocksAreFoundBehindAKeyPrefixHook(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		hooked := server.Client(t)
		hooked.AddHook(keyPrefixHook)
		c := newQuietClient(t, hooked, holdfast.WithNameMapper(func(name string) string { return name }))
		startNested(t, c.RLock("a"), c.RLock("b"))
		startNested(t, c.RLock("b"), c.RLock("a"))
		lockInOrder(t, c.RLock("c"), c.RLock("c"))
		time.Sleep(5 * time.Second)
		for _, names := range [][]string{nil, {"a", "c"}} {
			found, err := inspect.New(server.Client(t), prefix).Deadlocks(t.Context(), names...)
			if err != nil || summary(found.Confirmed) != "[a b] []" || summary(found.Possible) != "[c] []" {
				t.Errorf("%q: got %q, possible %q, %v, want both", names, summary(found.Confirmed), summary(found.Possible), err)
			}
		}
	})
}
