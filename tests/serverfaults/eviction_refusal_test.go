package serverfaults

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// fillMemory writes 30 MB in entries with and without a TTL, and calls limitMemory.
func fillMemory(z *fixture.Env, policy string, permanent, expiring int) {
	z.Helper()
	const fill = `local value = string.rep('x', 30000000 / (ARGV[1] + ARGV[2]))
for i = 1, ARGV[1] do redis.call('SET', 'data:' .. i, value) end
for i = 1, ARGV[2] do redis.call('SET', 'cache:' .. i, value, 'EX', 3600) end
return 1`
	z.Exec("EVAL", fill, 0, permanent, expiring)
	limitMemory(z, policy)
}

// limitMemory leaves 4% of maxmemory free.
func limitMemory(z *fixture.Env, policy string) {
	z.Helper()
	used, err := strconv.Atoi(z.RDB.InfoMap(z.Ctx(), "memory").Item("Memory", "used_memory"))
	z.WantError("INFO", err, nil)
	z.Exec("CONFIG", "SET", "maxmemory-policy", policy)
	z.Exec("CONFIG", "SET", "maxmemory", used+used/25)
}

// evict writes pages until the server has evicted a key. Under volatile-ttl, that is no lock.
func evict(z *fixture.Env) {
	z.Helper()
	count := func() string {
		return z.RDB.InfoMap(z.Ctx(), "stats").Item("Stats", "evicted_keys")
	}
	z.Exec("CONFIG", "SET", "maxmemory-samples", 64)
	for before := count(); count() == before; {
		z.Exec("SET", "page:"+rand.Text(), strings.Repeat("x", 50_000), "EX", 15)
	}
}

// stopEvicting deletes the pages, which leaves the memory nearly full.
func stopEvicting(z *fixture.Env) {
	z.Helper()
	z.Exec("EVAL", "for _, key in ipairs(redis.call('KEYS', 'page:*')) do redis.call('DEL', key) end return 1", 0)
}

// whileEvicting calls f while the server evicts keys ten times a second.
func whileEvicting(z *fixture.Env, f func()) {
	z.Helper()
	evict(z)
	stop := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Millisecond):
				evict(z)
			}
		}
	})
	defer writer.Wait()
	defer close(stop)
	f()
}

// The client is new, so it needs two readings to know that the server is evicting.
func TestOnlyAServerWithLittleElseToEvictRefusesLocks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		policy              string
		permanent, expiring int
		refuses             bool
	}{
		{"volatile-lru", 3000, 100, true},
		{"volatile-lru", 1, 50, true},
		{"volatile-ttl", 0, 3000, false},
		{"volatile-lru", 1, 500, false},
		{"volatile-lru", 100, 3000, false},
		{"allkeys-lru", 300, 0, false},
	} {
		redistest.RunVirtual(t, fmt.Sprint(c.policy, "/", c.permanent, "/", c.expiring), func(t *testing.T) {
			z := fixture.New(t)
			fillMemory(z, c.policy, c.permanent, c.expiring)
			whileEvicting(z, func() {
				start := time.Now()
				h, err := z.Lock.Lock(z.Ctx(), fixture.SingleAttempt)
				if c.refuses {
					z.WantRefusal("Lock", err, "OOM", c.policy, "noeviction")
				} else if z.WantError("Lock", err, nil); err == nil {
					z.WantWithin(100*time.Millisecond, "Lock", start)
					_ = h.Unlock(z.Ctx()) // the server may have evicted it all the same
				}
			})
		})
	}
}

func TestANearlyFullServerThatHasEvictedNothingGrantsLocksImmediately(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fillMemory(z, "volatile-lru", 3000, 0)
		start := time.Now()
		z.MustUnlock(z.MustLock(z.Lock, fixture.SingleAttempt))
		z.WantWithin(100*time.Millisecond, "Lock", start)
	})
}

// A client that is new, or has been idle, cannot know when the server evicted its keys.
func TestEarlierEvictionsOnlyDelayTheFirstAcquire(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]holdfast.Option{"default": nil, "recovery delay": {fixture.WithDelay}} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, opts...)
			z.WantError("Check", z.Client.Check(z.Ctx()), nil)
			time.Sleep(fixture.RecoveryDelay + time.Second)
			fillMemory(z, "volatile-ttl", 3000, 0)
			z.MustUnlock(z.MustLock(z.Lock))
			evict(z)
			stopEvicting(z)
			time.Sleep(10 * time.Second)
			acquire := func(what string, limit time.Duration, f fixture.AcquireFunc) {
				start := time.Now()
				z.MustUnlock(z.MustAcquire(f, fixture.SingleAttempt))
				z.WantWithin(limit, what, start)
			}
			start := time.Now()
			acquire("an idle client", 1400*time.Millisecond, z.Lock.Lock)
			if got := time.Since(start); got < time.Second {
				t.Errorf("an idle client: got a delay of %v, want 1s for the holders", got)
			}
			for kind, open := range fixture.Acquirers {
				f := open(z.DirectClient(opts...))
				acquire(kind, 1400*time.Millisecond, f)
				acquire(kind+" again", 100*time.Millisecond, f)
				z.Exec("DEL", "orders", "holdfast_permits:{orders}")
			}
		})
	}
}

// Workers need their locks to drain the backlog that fills the memory.
func TestRefusalsEndSoonAfterTheEvictions(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fillMemory(z, "volatile-ttl", 3000, 0)
		whileEvicting(z, func() {
			_, err := z.Lock.Lock(z.Ctx())
			z.WantRefusal("Lock", err, "would evict the lock")
		})
		stopEvicting(z)
		time.Sleep(time.Second)
		_, err := z.Lock.Lock(z.Ctx())
		z.WantRefusal("Lock between two evictions", err, "would evict the lock")
		time.Sleep(3 * time.Second)
		z.MustUnlock(z.MustLock(z.Lock))
	})
}

// The refusal is permanent, like Redis's own, and leaves no lock. It spares a holder and the
// semaphores, which have no TTL, and ends with the shortage.
func TestARefusalForEvictionConcernsOnlyNewLocks(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]holdfast.Option{"default": nil, "recovery delay": {fixture.WithDelay}} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, opts...)
			z.WantError("Check", z.Client.Check(z.Ctx()), nil)
			time.Sleep(fixture.RecoveryDelay + time.Second)
			kept := z.Client.RLock("kept")
			h := z.MustLock(kept)
			fillMemory(z, "volatile-ttl", 3000, 0)
			whileEvicting(z, func() {
				time.Sleep(time.Second)
				for kind, open := range fixture.Acquirers {
					client := z.DirectClient(opts...)
					for range 2 { // the first attempt is rolled back, and the second is not sent
						if strings.Contains(kind, "semaphore") {
							z.MustUnlock(z.MustAcquire(open(client)))
							z.Exec("DEL", "orders", "holdfast_permits:{orders}")
							continue
						}
						_, err := open(client)(z.Ctx())
						if z.WantRefusal(kind, err, "would evict the lock"); errors.Is(err, holdfast.ErrUnavailable) {
							t.Errorf("%s: got %v, want a permanent refusal", kind, err)
						}
						z.Server.AwaitCleanup(t, "orders")
					}
				}
				z.WantError("a reentry", kept.Do(h.Context(z.Ctx()), func(context.Context) error { return nil }), nil)
				z.MustUnlock(h)

				_, err := z.Lock.Lock(z.Ctx())
				z.WantRefusal("Lock", err, "would evict the lock")
			})
			z.Exec("CONFIG", "SET", "maxmemory", 0)
			time.Sleep(time.Second)
			z.MustUnlock(z.MustLock(z.Lock))
		})
	}
}

// The holder notices the eviction long before its next renewal, and the loss names it. The
// deletion of a key on a server that has evicted nothing does not.
func TestALossNamesEvictionIfThatMayBeItsCause(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
		z.Exec("CONFIG", "SET", "maxmemory", "1gb")
		h := z.MustLock(z.Lock)
		z.Exec("DEL", "orders")
		if err := h.Unlock(z.Ctx()); !errors.Is(err, holdfast.ErrLost) || strings.Contains(err.Error(), "evict") {
			t.Errorf("after DEL: got %v, want a loss without eviction", err)
		}

		h = z.MustLock(z.Lock)
		time.Sleep(2 * time.Second)
		fillMemory(z, "volatile-ttl", 3000, 0)
		z.Exec("PERSIST", fixture.EpochKey) // its eviction would show the loss too
		evictLock(z)
		z.Await(time.Second, "the hold is lost", h.Done())
		z.WantRefusal("Unlock", h.Unlock(z.Ctx()), "may have evicted it", "volatile-ttl")
	})
}

// evictLock writes entries that outlive the lock until volatile-ttl has evicted it.
func evictLock(z *fixture.Env) {
	z.Exec("CONFIG", "SET", "maxmemory-samples", 64)
	for z.Exists("orders") {
		z.Server.Do(z.Ctx(), "SET", "entry:"+rand.Text(), strings.Repeat("x", 50_000), "EX", 3600)
	}
}

// The hold ends before the client reads the server's memory again.
func TestTheLossOfAShortHoldNamesEviction(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("CONFIG", "SET", "maxmemory-policy", "volatile-ttl")
		z.Exec("CONFIG", "SET", "maxmemory", "4mb")
		h := z.MustLock(z.Lock)
		evictLock(z)
		z.Exec("CONFIG", "SET", "maxmemory", 0)
		z.WantRefusal("Unlock", h.Unlock(z.Ctx()), "may have evicted it", "volatile-ttl")
	})
}
