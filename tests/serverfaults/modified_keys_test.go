package serverfaults

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The holder detects the loss by its next renewal: Err, the cause of the hold's context
// and Unlock all report ErrLost. Neither a renewal nor a re-entry recreates the lock, and
// a key of another type stays unchanged.
func TestAHoldIsLostIfItsKeyIsDeletedOrReplaced(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(z *fixture.Env){
		"FLUSHALL": func(z *fixture.Env) { z.Exec("FLUSHALL") },
		"DEL":      func(z *fixture.Env) { z.Exec("DEL", "orders") },
		"ForceUnlock": func(z *fixture.Env) {
			freed, err := z.Other.ForceUnlock(z.Ctx())
			if err != nil || !freed {
				z.Errorf("ForceUnlock: got %v, %v, want true", freed, err)
			}
		},
		"a key of another type": func(z *fixture.Env) {
			z.Exec("SET", "orders", "foreign")
			z.Cleanup(func() { wantForeignKeyUnchanged(z) })
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
			h := z.MustLock(z.Lock)
			ctx := h.Context(z.Ctx())
			remove(z)
			z.Await(fixture.ShortLease, "the hold is lost", h.Done())
			z.WantError("Err", h.Err(), holdfast.ErrLost)
			z.Await(0, "the hold's context is done", ctx.Done())
			z.WantError("the context's cause", context.Cause(ctx), holdfast.ErrLost)
			_, err := z.Lock.Lock(context.WithoutCancel(ctx))
			if name != "a key of another type" {
				z.WantError("re-entry", err, holdfast.ErrLost)
				if z.Exists("orders") {
					z.Errorf("after the re-entry: got the owners %v, want none", z.Owners())
				}
			}
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		})
	}
}

// The key is deleted, and another client acquires the lock. The first holder's renewal
// and Unlock change neither its owner nor its lease.
func TestALostHoldDoesNotAffectTheNextHoldersLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h := z.MustLock(z.Lock)
		z.Exec("DEL", "orders")
		other, err := z.Other.TryLock(z.Ctx(), 0, 10*time.Second)
		if err != nil {
			z.Fatal(err)
		}
		z.Await(fixture.ShortLease, "the hold is lost", h.Done())
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantCount(other, "1")
		if ttl, err := z.Other.RemainingTTL(z.Ctx()); err != nil || ttl < 8*time.Second {
			z.Errorf("RemainingTTL: got %v, %v, want at least 8s", ttl, err)
		}
		z.MustUnlock(other)
	})
}

// wantForeignKeyUnchanged fails the test unless "orders" still has the string that the
// test stored there.
func wantForeignKeyUnchanged(z *fixture.Env) {
	z.Helper()
	if got, err := z.Server.Do(z.Ctx(), "GET", "orders").Text(); got != "foreign" {
		z.Errorf("the foreign key: got %q, %v, want it untouched", got, err)
	}
}

// Each call fails immediately, and leaves the key unchanged.
func TestOperationsOnAKeyOfAnotherTypeFailWithWrongType(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SET", "orders", "foreign")
		for name, call := range map[string]func() error{
			"Lock":        func() error { _, err := z.Lock.Lock(z.Ctx()); return err },
			"TryLock":     func() error { _, err := z.Lock.TryLock(z.Ctx(), 0, 0); return err },
			"ForceUnlock": func() error { _, err := z.Lock.ForceUnlock(z.Ctx()); return err },
			"IsLocked":    func() error { _, err := z.Lock.IsLocked(z.Ctx()); return err },
		} {
			start := time.Now()
			z.WantRefusal(name, call(), "WRONGTYPE")
			z.WantWithin(fixture.Slack, name, start)
		}
		wantForeignKeyUnchanged(z)
	})
}

// Other libraries store their locks as strings. Every lock type fails immediately, and the
// error points to the migration recipe. That advice does not fit a semaphore.
func TestTheErrorForAnotherLibrarysLockExplainsHowToMigrate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const recipe = "docs/recipes.md#migrate-from-another-lock-library"
		z := fixture.New(t)
		z.Exec("SET", "orders", "token", "NX", "PX", 30000)
		c := z.Client
		for name, l := range map[string]holdfast.Lock{
			"plain": z.Lock, "fair": c.FairLock("orders"), "fenced": c.FencedLock("orders"),
			"read": c.ReadWriteLock("orders").ReadLock(), "write": c.ReadWriteLock("orders").WriteLock(),
			"multi": c.MultiLock(z.Lock, c.RLock("b")), "quorum": c.RedLock(z.Lock),
		} {
			for _, wait := range []time.Duration{0, time.Minute} {
				start := time.Now()
				_, err := l.TryLock(z.Ctx(), wait, 0)
				z.WantRefusal(name, err, "WRONGTYPE", recipe)
				z.WantWithin(fixture.Slack, name, start)
			}
		}
		z.Exec("RPUSH", "jobs", "a")
		if _, err := c.Semaphore("jobs").Acquire(z.Ctx(), 1); err == nil || strings.Contains(err.Error(), recipe) {
			z.Errorf("semaphore: got %v, want an error without the recipe", err)
		}
	})
}

// A lock's key is its name, so it can collide with a hash that has application data.
// Every lock type fails immediately, and ForceUnlock does not delete the hash.
func TestAnApplicationsHashIsNotMistakenForALock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("HSET", "orders", "status", "paid", "amount", "1999")
		c := z.Client
		for name, l := range map[string]holdfast.Lock{
			"plain": z.Lock, "fair": c.FairLock("orders"), "fenced": c.FencedLock("orders"),
			"read": c.ReadWriteLock("orders").ReadLock(), "write": c.ReadWriteLock("orders").WriteLock(),
			"multi": c.MultiLock(c.RLock("orders"), c.RLock("b")),
		} {
			start := time.Now()
			_, err := l.Lock(z.Ctx())
			z.WantRefusal(name+": Lock", err, "WRONGTYPE the key stores other data: a hash that is not a lock")
			_, err = l.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal(name+": TryLock", err, "WRONGTYPE the key stores other data: a hash that is not a lock")
			if freed, err := l.ForceUnlock(z.Ctx()); freed || err == nil {
				z.Errorf("%s: ForceUnlock: got %v, %v, want a refusal", name, freed, err)
			}
			z.WantWithin(fixture.Slack, name, start)
		}
		if got := z.Owners(); len(got) != 2 {
			z.Errorf("the hash: got %v, want it unchanged", got)
		}
	})
}

// The waiter gets WRONGTYPE from its next attempt, whether a message or the fallback poll
// causes that attempt. The former holder's Unlock returns ErrLost, and the new key stays
// unchanged.
func TestAWaiterFailsIfTheKeyIsReplacedByAnotherType(t *testing.T) {
	t.Parallel()
	for name, replace := range map[string]func(z *fixture.Env){
		"without a message": func(z *fixture.Env) { z.Exec("SET", "orders", "foreign") },
		"with a release message": func(z *fixture.Env) {
			z.Exec("EVAL", "redis.call('DEL', KEYS[1]); redis.call('SET', KEYS[1], 'foreign'); return redis.call('PUBLISH', ARGV[1], '0')",
				"1", "orders", "redisson_lock__channel:{orders}")
			_, err := z.Other.ForceUnlock(z.Ctx())
			z.WantRefusal("ForceUnlock", err, "WRONGTYPE")
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustLock(z.Other)
			w := z.StartSubscribedWaiter(z.Lock)
			replace(z)
			z.Await(6*time.Second, "the waiter has returned", w.Done)
			z.WantRefusal("the waiter", w.Err, "WRONGTYPE")
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
			wantForeignKeyUnchanged(z)
		})
	}
}
