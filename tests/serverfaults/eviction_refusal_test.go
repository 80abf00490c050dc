package serverfaults

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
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

func awaitAverageTTL(z *fixture.Env) {
	z.Helper()
	redistest.AwaitServer(z.T, "Redis has estimated the TTLs", func() bool {
		return !strings.Contains(z.RDB.Info(z.Ctx(), "keyspace").Val(), "avg_ttl=0")
	})
}

func TestOnlyAServerThatIsAboutToEvictLocksRefusesThem(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		policy              string
		permanent, expiring int
		refuses             bool
	}{
		{"volatile-lru", 3000, 100, true},
		{"volatile-lru", 1, 20, true},
		{"volatile-ttl", 0, 3000, true},
		{"volatile-lru", 1, 500, false},
		{"volatile-lru", 100, 3000, false},
		{"volatile-lru", 0, 50, false},
		{"allkeys-lru", 300, 0, false},
		{"noeviction", 3000, 0, false},
	} {
		redistest.RunVirtual(t, fmt.Sprint(c.policy, "/", c.permanent, "/", c.expiring), func(t *testing.T) {
			z := fixture.New(t)
			fillMemory(z, c.policy, c.permanent, c.expiring)
			if c.expiring > 0 {
				awaitAverageTTL(z)
			}
			h, err := z.Lock.Lock(z.Ctx())
			if c.refuses {
				z.WantRefusal("Lock", err, "OOM", c.policy, "noeviction")
			} else if z.WantError("Lock", err, nil); err == nil {
				z.MustUnlock(h)
			}
		})
	}
}

// The policy prefers the cache's entries, which expire sooner than a lock with the default lease.
func TestACacheOfShortLivedEntriesRefusesOnlyShorterLeases(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("EVAL", "for i = 1, 3000 do redis.call('SET', 'page:' .. i, string.rep('x', 10000), 'EX', 10) end return 1", 0)
		limitMemory(z, "volatile-ttl")
		awaitAverageTTL(z)
		z.MustUnlock(z.MustLock(z.Lock))
		_, err := z.Lock.TryLock(z.Ctx(), 0, 5*time.Second)
		z.WantRefusal("a lease of 5s", err, "would evict the lock")
	})
}

// A fixed lease runs down, until it is shorter than the entries' TTLs however long it was.
func TestACacheOfLongLivedEntriesRefusesLongerLeasesUnlessTheyAreRenewed(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		fillMemory(z, "volatile-ttl", 0, 3000)
		awaitAverageTTL(z)
		_, err := z.Lock.TryLock(z.Ctx(), 0, 2*time.Hour)
		z.WantRefusal("a lease of 2h", err, "would evict the lock")
		z.MustUnlock(z.MustLock(z.Client.RLock("renewed", holdfast.WithRenewedLease(2*time.Hour))))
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
			fillMemory(z, "volatile-lru", 3000, 0)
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
		for i := 0; z.Exists("orders"); i++ {
			z.Server.Do(z.Ctx(), "SET", fmt.Sprint("page:", i), strings.Repeat("x", 5000), "EX", 3600)
		}
		_, err := z.Other.Lock(z.Ctx(), fixture.SingleAttempt)
		z.WantRefusal("a rival", err, "would evict the lock")
		z.Await(time.Second, "the hold is lost", h.Done())
		z.WantRefusal("Unlock", h.Unlock(z.Ctx()), "may have evicted it", "volatile-ttl")
	})
}
