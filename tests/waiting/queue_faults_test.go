package waiting

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The queue is deleted, corrupted or forbidden while five clients contend. It is only
// advisory, so critical sections never overlap and every call acquires.
func TestADamagedAdvisoryQueueKeepsExclusionAndProgress(t *testing.T) {
	t.Parallel()
	order, timeouts := keys.AdvisoryQueue("orders"), keys.AdvisoryTimeouts("orders")
	for name, command := range map[string][]any{
		"deleted":            {"DEL", order, timeouts},
		"timeouts evicted":   {"DEL", timeouts},
		"another type":       {"SET", order, "x"},
		"a malformed entry":  {"ZADD", order, "-inf", "nonsense"},
		"commands forbidden": {"ACL", "SETUSER", "default", "-zadd", "-time"},
		"keys forbidden":     {"ACL", "SETUSER", "default", "resetkeys", "~orders"},
		"channels forbidden": {"ACL", "SETUSER", "default", "resetchannels", "&" + keys.Channel("orders")},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			var inside fixture.OverlapCounter
			var callers sync.WaitGroup
			for range 5 {
				l := z.DirectClient().RLock("orders")
				callers.Go(func() {
					for range 8 {
						err := l.Do(z.Ctx(), func(context.Context) error {
							inside.Enter()
							defer inside.Leave()
							time.Sleep(5 * time.Millisecond)
							return nil
						}, holdfast.WithWait(2*time.Second))
						if err != nil {
							t.Error(err)
						}
					}
				})
			}
			time.Sleep(50 * time.Millisecond)
			z.Exec(command...)
			callers.Wait()
			if n := inside.Overlaps.Load(); n > 0 {
				t.Errorf("got %d overlaps, want none", n)
			}
		})
	}
}

// The first send takes a permit, but its reply is lost. The duplicate yields to a waiter
// that has arrived since, so the permit must be rolled back. That waiter acquires both
// permits within 500 ms, and none is leaked.
func TestADuplicateThatYieldsToTheQueueRollsBackItsPermit(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		open := func(c *holdfast.Client, n int) fixture.AcquireFunc {
			return fixture.AcquirePermits(c.Semaphore("orders", holdfast.WithInitialPermits(2)).Acquire, n)
		}
		z.InjectFault(faultproxy.DropReply)
		small := make(chan holdfast.Hold)
		go func() {
			h, err := open(z.Client, 1)(z.Ctx())
			if err != nil {
				t.Error(err)
			}
			small <- h
		}()
		time.Sleep(10 * time.Millisecond)
		start := time.Now()
		z.AcquiresWithin(500*time.Millisecond, start, z.Enqueue(z.Ctx(), open(z.DirectClient(), 2)))
		z.MustUnlock(<-small)
		if free, held, err := z.Client.Semaphore("orders").Permits(z.Ctx()); free != 2 || held != 0 || err != nil {
			t.Errorf("got %d free, %d held, %v, want 2 and 0", free, held, err)
		}
	})
}

// After the server's clock steps back, an ordinary entry's lease looks like a former
// head's, and the queue shortens it. Its waiter must still acquire without delay.
func TestAWaiterWhoseLeaseIsShortenedIsNotified(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		h := z.MustLock(z.Other)
		var waiters []*fixture.Waiter
		for range 3 {
			waiters = append(waiters, z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock))
		}
		time.Sleep(10 * time.Millisecond)
		last := z.Server.Do(z.Ctx(), "ZRANGE", keys.AdvisoryQueue("orders"), 2, 2).Val().([]any)[0]
		z.Exec("ZINCRBY", keys.AdvisoryTimeouts("orders"), 500, last)
		start := time.Now()
		z.MustUnlock(h)
		for _, w := range waiters {
			z.AcquiresWithin(10*time.Millisecond, start, w)
		}
	})
}

// The documented commands are sufficient for the queue, and each is necessary. Without
// one, Check warns, waiters still acquire, and the client eventually logs why they are
// unordered.
func TestTheAdvisoryQueueNeedsExactlyTheDocumentedCommands(t *testing.T) {
	t.Parallel()
	commands := fixture.DocumentedACL(t, fixture.AdvisoryQueueACL)
	for _, missing := range append([]string{"nothing"}, commands...) {
		redistest.RunVirtual(t, missing, func(t *testing.T) {
			z := &fixture.Env{T: t, Server: redistest.Start(t)}
			granted := slices.DeleteFunc(slices.Clone(commands), func(c string) bool { return c == missing })
			fixture.SetUser(t, []*redistest.Server{z.Server}, slices.Concat(fixture.DocumentedACL(t, fixture.ServerACL), granted))
			var warnings queueWarnings
			dial := func() *redis.Client {
				return z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "CHANGE-ME" })
			}
			open := func() holdfast.Lock {
				return z.NewClient(dial(), holdfast.WithLogger(slog.New(slog.NewTextHandler(&warnings, nil)))).RLock("shop:orders")
			}
			holder, waiting := open(), open()
			var log bytes.Buffer
			checker := z.NewClient(dial(), holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))),
				holdfast.WithNameMapper(func(name string) string { return "shop:" + name }))
			z.WantError("Check", checker.Check(z.Ctx()), nil)
			if got, want := strings.Contains(log.String(), "kind=rights") && strings.Contains(log.String(), "advisory queue"), missing != "nothing"; got != want {
				t.Errorf("Check logged %q, want a warning about the queue: %v", log.String(), want)
			}
			z.WantNoKeys("*holdfast-check*")
			for range 5 {
				h := z.MustLock(holder)
				w := fixture.StartWaiter(z.Ctx(), waiting)
				time.Sleep(10 * time.Millisecond)
				start := time.Now()
				z.MustUnlock(h)
				z.AcquiresWithin(5*time.Millisecond, start, w)
				time.Sleep(9 * time.Second)
			}
			fixture.FlushTelemetry(t)
			if got, want := warnings.Load() == 1, missing != "nothing"; got != want {
				t.Errorf("got %d warnings, want one: %v", warnings.Load(), want)
			}
		})
	}
}

// A waiter loses its permission for the queue, so it cannot remove its entry when it gives
// up. That entry delays the next waiter only as long as one of a killed process.
func TestAnEntryThatCannotBeRemovedDelaysOthersBriefly(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("ACL", "SETUSER", "locker", "on", ">secret", "allkeys", "allchannels", "+@all")
		rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "secret" })
		h := z.MustLock(z.Other)
		first := z.Enqueue(z.Ctx(), z.NewClient(rdb).RLock("orders").Lock, holdfast.WithWait(300*time.Millisecond))
		z.Exec("ACL", "SETUSER", "locker", "-@sortedset")
		z.Exec("PUBLISH", keys.Channel("orders"), "0") // causes an attempt, in which the queue fails
		next := z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock)
		z.Await(time.Second, "the first waiter gives up", first.Done)
		start := time.Now()
		z.MustUnlock(h)
		z.AcquiresWithin(killed.delay, start, next)
	})
}

// Only the holder loses a permission, so its release fails to offer the waiter a turn. Each
// rule makes that fail at a different step.
func TestAReleaseThatMayNotUseTheQueueStillPassesTheLockOn(t *testing.T) {
	t.Parallel()
	for name, rules := range map[string][]any{
		"TIME":             {"-time"},
		"ZRANGE":           {"-zrange"},
		"the turn channel": {"resetchannels", "&" + keys.Channel("orders")},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			z.Exec("ACL", "SETUSER", "locker", "on", ">secret", "allkeys", "allchannels", "+@all")
			rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "secret" })
			h := z.MustLock(z.Other)
			first := z.Enqueue(z.Ctx(), z.NewClient(rdb).RLock("orders").Lock)
			next := z.Enqueue(z.Ctx(), z.DirectClient().RLock("orders").Lock)
			z.MustUnlock(h)
			z.Await(time.Second, "the first waiter acquires", first.Done)
			z.Exec(append([]any{"ACL", "SETUSER", "locker"}, rules...)...)
			start := time.Now()
			z.AwaitAndUnlock(time.Second, first)
			z.AcquiresWithin(advisory.CheckInterval, start, next)
			if denials, err := z.Server.Do(z.Ctx(), "ACL", "LOG").Slice(); len(denials) == 0 {
				t.Errorf("got no denied command (error: %v), want one for a meaningful test", err)
			}
		})
	}
}

// queueWarnings counts the log lines about the advisory queue.
type queueWarnings struct{ atomic.Int64 }

func (w *queueWarnings) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("cannot use the advisory queue")) {
		w.Add(1)
	}
	return len(line), nil
}
