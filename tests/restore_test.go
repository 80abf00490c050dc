package tests

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// countRestores returns a client and the number of RESTOREs it has sent for keys that
// match.
func (z *hazard) countRestores(match func(key string) bool, opts ...holdfast.Option) (*holdfast.Client, *atomic.Int64) {
	rdb, n := z.dial(z.server.Addr()), new(atomic.Int64)
	rdb.AddHook(commandHook(func(_ context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "restore" && match(cmd.Args()[1].(string)) {
			n.Add(1)
		}
		return nil
	}))
	return z.newClient(rdb, opts...), n
}

// tryAll makes one concurrent attempt on each lock, and unlocks those it gets.
func (z *hazard) tryAll(c *holdfast.Client, names []string) {
	var all sync.WaitGroup
	for _, name := range names {
		all.Go(func() {
			if h, err := c.RLock(name).TryLock(z.ctx(), 0, 0); err == nil {
				z.want("Unlock", h.Unlock(z.ctx()), nil)
			} else {
				z.want("TryLock", err, holdfast.ErrNotAcquired)
			}
		})
	}
	all.Wait()
}

// startRestoring has a new client acquire enough free locks to test RESTORE, and waits in
// virtual time for that test, which runs in the background.
func (z *hazard) startRestoring(c *holdfast.Client, prefix string) {
	z.unlockAll(z.lockAll(c, numbered(prefix+":%d", 100)))
	time.Sleep(50 * redistest.RoundTrip)
}

func TestBusyLocksRarelyCauseBusyKeyErrors(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "locks are taken by script there")
	busy, free := numbered("busy:%d", 32), numbered("free:%d", 32)
	const rounds = 120
	for name, next := range map[string]func(round int, random *rand.Rand) []string{
		"all are busy": func(int, *rand.Rand) []string { return busy },
		"half are busy": func(_ int, random *rand.Rand) []string {
			return [][]string{busy, free}[random.IntN(2)]
		},
		"busy after a streak of free ones": func(round int, _ *rand.Rand) []string {
			return [][]string{busy, free}[min(round%6, 1)]
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newHazard(t)
			z.lockAll(z.direct(), busy)
			c, errors := z.countRestores(func(key string) bool { return key[0] == 'b' })
			z.startRestoring(c, "first")
			z.tryAll(c, busy)
			if errors.Swap(0) == 0 {
				t.Fatal("got no RESTORE of a busy lock after a streak, want the client on that path")
			}
			attempts, random := 0, rand.New(rand.NewPCG(1, 2))
			for round := range rounds {
				names := next(round, random)
				if names[0] == busy[0] {
					attempts += len(names)
				}
				z.tryAll(c, names)
			}
			if got := int(errors.Load()); 100*got >= attempts {
				t.Errorf("got %d BUSYKEY errors in %d attempts on busy locks, want less than 1 %%", got, attempts)
			}
		})
	}
}

func TestRestoreResumesAfterContention(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "locks are taken by script there")
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		z.mustLock(z.other)
		c, restores := z.countRestores(func(key string) bool { return key == "free:0" })
		free := numbered("free:%d", 100)
		z.startRestoring(c, "first")
		for _, rounds := range []int{1, 12} {
			for range rounds {
				z.tryAll(c, free)
			}
			if restores.Swap(0) == 0 {
				t.Errorf("got no RESTORE after %d free locks", 100*rounds)
			}
			z.tryAll(c, []string{"orders"})
		}
	})
}

func TestWithoutRestore(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		c, restores := z.countRestores(func(string) bool { return true }, holdfast.WithoutRestore())
		z.startRestoring(c, "first")
		z.tryAll(c, numbered("free:%d", 100))
		if got := restores.Load(); got != 0 {
			t.Errorf("got %d RESTORE commands, want none", got)
		}
	})
}
