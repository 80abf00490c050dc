package serverfaults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Without persistence a restart frees every lock: the holder is told at its next
// renewal.
func TestHazardRestartWithoutPersistence(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(3*time.Second))
		h := z.MustLock(z.Lock)
		if err := z.Server.Restart(); err != nil {
			z.Fatal(err)
		}
		z.Await(1500*time.Millisecond, "the hold is lost", h.Done())
		z.WantError("Err", h.Err(), holdfast.ErrLost)
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.AwaitFree(fixture.Slack)
	})
}

// Who has had a lock for a while does not work on until then: the lock may be somebody else's at once.
func TestHazardRestartIsNoticedAtOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t) // renewed every ten seconds
		h := z.MustLock(z.Lock)
		z.AwaitClientChannels(1)
		z.WantError("the hold", h.Err(), nil)
		if err := z.Server.Restart(); err != nil {
			z.Fatal(err)
		}
		z.Await(4*time.Second, "the hold is lost", h.Done())
		z.WantError("Err", h.Err(), holdfast.ErrLost)
	})
}

func TestHazardRestartWithAppendOnlyFile(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "always")
		z := fixture.NewOn(t, server, holdfast.WithWatchdogTimeout(2*time.Second))
		h := z.MustLock(z.Lock)
		if err := server.Restart(); err != nil {
			z.Fatal(err)
		}
		_, err := z.Other.TryLock(z.Ctx(), 2500*time.Millisecond, 0) // longer than a lease: it is renewed
		z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
		z.WantError("the hold", h.Err(), nil)
		z.MustUnlock(h)
		z.AwaitAndUnlock(fixture.Slack, fixture.StartWaiter(z.Ctx(), z.Other))
	})
}

// A server that refuses for the moment: a bounded wait ends with what it said, an
// unbounded one with the lock once the server has recovered.
func TestHazardServerRefusesForNow(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, row := range []struct {
		name    string
		args    []string
		refuse  func(z *fixture.Env)
		says    string
		recover func(z *fixture.Env)
	}{
		{
			name:   "loading",
			refuse: loads,
			says:   "LOADING",
			recover: func(z *fixture.Env) { // before 7.0 this is refused, and the data are loaded a few seconds later
				_ = z.Server.Do(z.Ctx(), "CONFIG", "SET", "key-load-delay", "0").Err()
			},
		}, {
			name:    "a script that takes long",
			args:    []string{"--lua-time-limit", "20"},
			refuse:  func(z *fixture.Env) { runs(z, fixture.Timeout) },
			says:    "BUSY",
			recover: func(z *fixture.Env) { z.Exec("SCRIPT", "KILL") },
		}, {
			name:    "too few replicas",
			refuse:  func(z *fixture.Env) { z.Exec("CONFIG", "SET", "min-replicas-to-write", "1") },
			says:    "NOREPLICAS",
			recover: func(z *fixture.Env) { z.Exec("CONFIG", "SET", "min-replicas-to-write", "0") },
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			z := fixture.NewOn(t, redistest.Start(t, row.args...))
			waitsForAnswers(z)
			row.refuse(z)
			_, err := z.Lock.TryLock(z.Ctx(), redistest.ShortLease, 0)
			z.WantRefusal("TryLock with a wait", err, row.says)
			_, err = z.Lock.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("TryLock(0)", err, row.says)
			w := fixture.StartWaiter(z.Ctx(), z.Lock)
			row.recover(z)
			z.AwaitAndUnlock(6*time.Second, w)
		})
	}
}

// waitsForAnswers gives the client the patience of go-redis's defaults: a server that is busy
// looks at its clients only now and then, and one that has hung up does not hear what it says.
func waitsForAnswers(z *fixture.Env) {
	z.Helper()
	z.RDB = z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 0 })
	z.Client = z.NewClient(z.RDB)
	z.Lock = z.Client.RLock("orders")
	z.WarmUp()
}

// loads restarts the server with data to read for some seconds. Redis looks at its
// clients after every two megabytes of them: after every key, and each sleeps only once. It
// returns once the client has a connection to the new process.
func loads(z *fixture.Env) {
	z.Helper()
	z.Exec("CONFIG", "SET", "rdbcompression", "no")
	for i := range 30 {
		z.Exec("SETRANGE", fmt.Sprint("data", i), 2<<20, "x")
	}
	z.Exec("SAVE")
	if err := z.Server.Spawn("--key-load-delay", "400000"); err != nil {
		z.Fatal(err)
	}
	redistest.Eventually(z, fixture.Timeout, "the server is loading", func() bool {
		return redis.HasErrorPrefix(z.RDB.Exists(z.Ctx(), "orders").Err(), "LOADING")
	})
}

// runs has the server busy with a script for d, or until SCRIPT KILL. Redis looks at its clients after every hundred
// thousand of Lua's instructions: those between two questions for the time are cheap.
func runs(z *fixture.Env, d time.Duration) {
	z.Helper()
	once := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.ReadTimeout, o.MaxRetries = 2*fixture.Timeout, -1 })
	script := `local t = redis.call('TIME'); local stop = t[1] * 1000000 + t[2] + ARGV[1]
		repeat for i = 1, 10000 do end t = redis.call('TIME') until t[1] * 1000000 + t[2] > stop`
	go func() { _ = once.Eval(context.Background(), script, nil, d.Microseconds()).Err() }() // ends with the script, or when its client is closed
	redistest.Eventually(z, fixture.Timeout, "the server is busy", func() bool {
		return redis.HasErrorPrefix(z.RDB.Exists(z.Ctx(), "orders").Err(), "BUSY")
	})
}

// Redis says "max number of clients" and closes the connection. go-redis takes the words
// for a server that knows no HELLO, greets on, and finds the connection broken: that is
// all that its callers can see.
func TestHazardTooManyClients(t *testing.T) {
	t.Parallel()
	z := fixture.New(t)
	late := z.DirectClient().RLock("orders") // has no connection yet
	// Existing connections stay open. Their number depends on timing, so the test
	// changes the limit instead of filling and freeing slots.
	z.Exec("CONFIG", "SET", "maxclients", "1")
	_, err := late.TryLock(z.Ctx(), redistest.ShortLease, 0)
	z.WantRefusal("TryLock with a wait", err)
	wantHungUp(z, "TryLock with a wait", err)
	_, err = late.TryLock(z.Ctx(), 0, 0)
	z.WantRefusal("TryLock(0)", err)
	wantHungUp(z, "TryLock(0)", err)
	w := fixture.StartWaiter(z.Ctx(), late)
	z.Exec("CONFIG", "SET", "maxclients", "100")
	z.AwaitAndUnlock(3*time.Second, w)
}

// wantHungUp fails the test unless err says, in the words of docs/troubleshooting.md, that the
// connection was closed. Which word it is depends on when the client notices.
func wantHungUp(z *fixture.Env, deed string, err error) {
	z.Helper()
	for _, word := range []string{"broken pipe", "connection reset by peer", "EOF"} {
		if err != nil && strings.HasPrefix(err.Error(), `acquire "orders": `) && strings.HasSuffix(err.Error(), word) {
			return
		}
	}
	z.Errorf("%s: got %v, want that the connection was closed", deed, err)
}

// Without memory nobody acquires, but whoever holds keeps and releases.
func TestHazardOutOfMemory(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		outer := z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantError("re-entry", err, nil)
		w := z.StartSubscribedWaiter(z.Other)
		z.Exec("CONFIG", "SET", "maxmemory", "100kb")

		start := time.Now()
		_, err = z.Client.RLock("more orders").Lock(z.Ctx())
		z.WantRefusal("Lock of a free one", err, "OOM")
		_, err = z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantRefusal("re-entry", err, "OOM")
		z.WantWithin(fixture.Slack, "the refusals", start)

		select {
		case <-outer.Done():
			z.Errorf("the hold ended without memory: %v", outer.Err())
		case <-time.After(3 * fixture.ShortLease): // it is renewed meanwhile
		}
		z.WantCount(outer, "2")
		z.MustUnlock(inner)
		z.WantCount(outer, "1")
		z.MustUnlock(outer)
		z.AwaitFree(fixture.Slack)
		z.Await(fixture.Slack, "the waiter is told", w.Done) // "taken" was true until now
		z.WantRefusal("the waiter", w.Err, "OOM")
	})
}

// After a failed save Redis refuses writes. A waiter must not go on waiting quietly
// for a lock that nobody can take.
func TestHazardSaveFailed(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewOn(t, redistest.Start(t, "--save", "3600", "1"))
		held := z.MustLock(z.Other)
		w := z.StartSubscribedWaiter(z.Lock)
		rubble := filepath.Join(z.Server.Dir(), "dump.rdb") // a directory stands where the file should go
		if err := os.MkdirAll(filepath.Join(rubble, "x"), 0o700); err != nil {
			z.Fatal(err)
		}
		z.Exec("BGSAVE")
		redistest.Eventually(z, fixture.Timeout, "the save has failed", func() bool {
			info := z.Server.Do(z.Ctx(), "INFO", "persistence").String()
			return strings.Contains(info, "rdb_last_bgsave_status:err")
		})
		start := time.Now()
		_, err := z.Client.RLock("more orders").Lock(z.Ctx())
		z.WantRefusal("Lock of a free one", err, "MISCONF")
		z.WantWithin(fixture.Slack, "the refusal", start)
		z.Await(6*time.Second, "the waiter is told", w.Done)
		z.WantRefusal("the waiter", w.Err, "MISCONF")
		z.WantRefusal("Unlock", held.Unlock(z.Ctx()), "MISCONF")
		z.WantError("Err", held.Err(), holdfast.ErrUnlocked)

		if err := os.RemoveAll(rubble); err != nil {
			z.Fatal(err)
		}
		z.Exec("SAVE")
		z.AwaitFree(2 * time.Second) // by the release that goes on in the background
	})
}

// Somebody takes the lock away: the hold is lost at its next renewal, and the lock
// never comes back by itself.
func TestHazardTakenAway(t *testing.T) {
	t.Parallel()
	for name, takeAway := range map[string]func(z *fixture.Env){
		"FLUSHALL": func(z *fixture.Env) { z.Exec("FLUSHALL") },
		"DEL":      func(z *fixture.Env) { z.Exec("DEL", "orders") },
		"ForceUnlock": func(z *fixture.Env) {
			freed, err := z.Other.ForceUnlock(z.Ctx())
			if err != nil || !freed {
				z.Errorf("ForceUnlock: got %v %v, want true", freed, err)
			}
		},
		"a key of another type": func(z *fixture.Env) {
			z.Exec("SET", "orders", "theirs")
			z.Cleanup(func() { wantForeign(z) })
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
			h := z.MustLock(z.Lock)
			ctx := h.Context(z.Ctx())
			takeAway(z)
			z.Await(fixture.ShortLease, "the hold is lost", h.Done())
			z.WantError("Err", h.Err(), holdfast.ErrLost)
			z.Await(0, "its context", ctx.Done())
			z.WantError("the context's cause", context.Cause(ctx), holdfast.ErrLost)
			_, err := z.Lock.Lock(context.WithoutCancel(ctx))
			if name != "a key of another type" {
				z.WantError("re-entry", err, holdfast.ErrLost)
				if z.Exists("orders") {
					z.Errorf("afterwards: got %v, want nothing", z.Owners())
				}
			}
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		})
	}
}

// What another one took meanwhile stays theirs.
func TestHazardTakenByAnother(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(fixture.ShortLease))
		h := z.MustLock(z.Lock)
		z.Exec("DEL", "orders")
		theirs, err := z.Other.TryLock(z.Ctx(), 0, 10*time.Second)
		if err != nil {
			z.Fatal(err)
		}
		z.Await(fixture.ShortLease, "the hold is lost", h.Done())
		z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
		z.WantCount(theirs, "1")
		if ttl, err := z.Other.RemainingTTL(z.Ctx()); err != nil || ttl < 8*time.Second {
			z.Errorf("RemainingTTL: got %v %v, want what is left of ten seconds", ttl, err)
		}
		z.MustUnlock(theirs)
	})
}

// wantForeign fails the test unless somebody else's key is still there.
func wantForeign(z *fixture.Env) {
	z.Helper()
	if got, err := z.Server.Do(z.Ctx(), "GET", "orders").Text(); got != "theirs" {
		z.Errorf("the foreign key: got %q %v, want it untouched", got, err)
	}
}

func TestHazardKeyOfAnotherType(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("SET", "orders", "theirs")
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
		wantForeign(z)
	})
}

// So is a hash that a service keeps its data in: a lock's name is that of its own key.
func TestHazardHashOfSomebodyElse(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.Exec("HSET", "orders", "status", "paid", "amount", "1999")
		c := z.Client
		for name, l := range map[string]holdfast.Lock{
			"plain": z.Lock, "fair": c.FairLock("orders"), "fenced": c.FencedLock("orders"), "read": c.ReadWriteLock("orders").ReadLock(), "write": c.ReadWriteLock("orders").WriteLock(),
			"multi": c.MultiLock(c.RLock("orders"), c.RLock("b")),
		} {
			start := time.Now()
			_, err := l.Lock(z.Ctx())
			z.WantRefusal(name+": Lock", err, "WRONGTYPE the key holds a hash that is not a lock")
			_, err = l.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal(name+": TryLock", err, "WRONGTYPE the key holds a hash that is not a lock")
			if freed, err := l.ForceUnlock(z.Ctx()); freed || err == nil && (name == "plain" || name == "fair" || name == "fenced") {
				z.Errorf("%s: ForceUnlock: got %v %v, want a refusal", name, freed, err)
			}
			z.WantWithin(fixture.Slack, name, start)
		}
		if got := z.Owners(); len(got) != 2 {
			z.Errorf("the hash: got %v, want it as it was", got)
		}
	})
}

// A waiter is told of a foreign key at its next try, with a message or without.
func TestHazardKeyOfAnotherTypeWhileWaiting(t *testing.T) {
	t.Parallel()
	for name, replace := range map[string]func(z *fixture.Env, h holdfast.Hold){
		"put there by somebody": func(z *fixture.Env, _ holdfast.Hold) { z.Exec("SET", "orders", "theirs") },
		"put there after a force-unlock": func(z *fixture.Env, _ holdfast.Hold) {
			z.Exec("EVAL", "redis.call('DEL', KEYS[1]); redis.call('SET', KEYS[1], 'theirs'); return redis.call('PUBLISH', ARGV[1], '0')",
				"1", "orders", "redisson_lock__channel:{orders}")
			_, err := z.Other.ForceUnlock(z.Ctx())
			z.WantRefusal("ForceUnlock", err, "WRONGTYPE")
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustLock(z.Other)
			w := z.StartSubscribedWaiter(z.Lock)
			replace(z, h)
			z.Await(6*time.Second, "the waiter is told", w.Done)
			z.WantRefusal("the waiter", w.Err, "WRONGTYPE")
			z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
			wantForeign(z)
		})
	}
}

// Renewals that are refused for a while do no harm, if the window is long enough; and
// a hold whose renewals go on being refused ends with it, never silently.
func TestHazardRenewalsAreRefused(t *testing.T) {
	t.Parallel()
	for _, refused := range []time.Duration{time.Second, 5 * time.Second} {
		redistest.RunVirtual(t, fmt.Sprint("for ", refused), func(t *testing.T) {
			const lease = 2 * time.Second
			z := fixture.New(t, holdfast.WithWatchdogTimeout(lease))
			h := z.MustLock(z.Lock)
			z.Exec("CONFIG", "SET", "min-replicas-to-write", "1")
			start := time.Now()
			if refused > lease {
				z.Await(lease, "the hold is lost", h.Done())
				z.WantError("Err", h.Err(), holdfast.ErrLost)
				z.WantError("Unlock", h.Unlock(z.Ctx()), holdfast.ErrLost)
				z.WantWithin(lease, "the end of the hold", start)
				return
			}
			select {
			case <-h.Done():
				z.Errorf("the hold ended: %v", h.Err())
			case <-time.After(refused): // how long renewals are refused
			}
			z.Exec("CONFIG", "SET", "min-replicas-to-write", "0")
			_, err := z.Other.TryLock(z.Ctx(), lease, 0)
			z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
			z.WantError("the hold", h.Err(), nil)
			z.MustUnlock(h)
		})
	}
}
