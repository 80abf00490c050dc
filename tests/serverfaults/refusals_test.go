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
	"github.com/holdfast-go/holdfast/tracing"
)

// While the server refuses commands, TryLock fails with the server's error. Lock keeps
// retrying, and succeeds once the server has recovered.
func TestLockRetriesTemporaryRefusalsUntilTheServerRecovers(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for _, row := range []struct {
		name    string
		args    []string
		refuse  func(z *fixture.Env)
		reply   string
		recover func(z *fixture.Env)
	}{
		{
			name:   "loading",
			refuse: restartWithSlowLoading,
			reply:  "LOADING",
			recover: func(z *fixture.Env) { // before Redis 7.0 this fails, and loading ends some seconds later
				_ = z.Server.Do(z.Ctx(), "CONFIG", "SET", "key-load-delay", "0").Err()
			},
		}, {
			name:    "a long script",
			args:    []string{"--lua-time-limit", "20"},
			refuse:  func(z *fixture.Env) { runLongScript(z, fixture.Timeout) },
			reply:   "BUSY",
			recover: func(z *fixture.Env) { z.Exec("SCRIPT", "KILL") },
		}, {
			name:    "too few replicas",
			refuse:  func(z *fixture.Env) { z.Exec("CONFIG", "SET", "min-replicas-to-write", "1") },
			reply:   "NOREPLICAS",
			recover: func(z *fixture.Env) { z.Exec("CONFIG", "SET", "min-replicas-to-write", "0") },
		},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			if row.reply == "NOREPLICAS" {
				redistest.NeedRedis(t, 7, 0, "scripts ignore min-replicas-to-write")
			}
			z := fixture.NewOn(t, redistest.Start(t, row.args...))
			r := fixture.NewRecorder()
			useDefaultReadTimeout(z, r.Options()...)
			row.refuse(z)
			_, err := z.Lock.TryLock(z.Ctx(), redistest.ShortLease, 0)
			z.WantRefusal("TryLock with a wait", err, row.reply)
			_, err = z.Lock.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("TryLock(0)", err, row.reply)
			w := fixture.StartWaiter(z.Ctx(), z.Lock)
			r.AwaitEvent(t, tracing.EventRetry)
			row.recover(z)
			z.AwaitAndUnlock(6*time.Second, w)
		})
	}
}

// useDefaultReadTimeout replaces z.Client with one that has go-redis's default read
// timeout. A busy server serves its clients only occasionally, so with a shorter timeout
// they would disconnect before they get its error.
func useDefaultReadTimeout(z *fixture.Env, opts ...holdfast.Option) {
	z.Helper()
	z.RDB = z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.ReadTimeout = 0 })
	z.Client = z.NewClient(z.RDB, opts...)
	z.Lock = z.Client.RLock("orders")
	z.WarmUp()
}

// restartWithSlowLoading restarts the server with a snapshot that takes some seconds to
// load, and returns once the client has received LOADING. Redis serves its clients after
// every 2 MB that it loads, so each key has that size.
func restartWithSlowLoading(z *fixture.Env) {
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

// runLongScript keeps the server busy with a script for d, or until SCRIPT KILL. Redis
// serves its clients after every 100,000 Lua instructions, so the script runs cheap ones
// between its calls of TIME.
func runLongScript(z *fixture.Env, d time.Duration) {
	z.Helper()
	rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.ReadTimeout, o.MaxRetries = 2*fixture.Timeout, -1 })
	script := `local t = redis.call('TIME'); local stop = t[1] * 1000000 + t[2] + ARGV[1]
		repeat for i = 1, 10000 do end t = redis.call('TIME') until t[1] * 1000000 + t[2] > stop`
	go func() { _ = rdb.Eval(context.Background(), script, nil, d.Microseconds()).Err() }() // ends with the script, or when its client is closed
	redistest.Eventually(z, fixture.Timeout, "the server is busy", func() bool {
		return redis.HasErrorPrefix(z.RDB.Exists(z.Ctx(), "orders").Err(), "BUSY")
	})
}

// Redis replies "max number of clients" and closes the connection. go-redis takes that
// reply for missing HELLO support, so TryLock can report only a closed connection. Lock
// keeps retrying, and succeeds once the limit is raised.
func TestLockRetriesWhileTheServerHasTooManyClients(t *testing.T) {
	t.Parallel()
	z := fixture.New(t)
	r := fixture.NewRecorder()
	late := z.DirectClient(r.Options()...).RLock("orders") // has no connection yet
	// Existing connections stay open. Their number depends on timing, so the test
	// changes the limit instead of filling and freeing slots.
	z.Exec("CONFIG", "SET", "maxclients", "1")
	_, err := late.TryLock(z.Ctx(), redistest.ShortLease, 0)
	z.WantRefusal("TryLock with a wait", err)
	wantConnectionClosed(z, "TryLock with a wait", err)
	_, err = late.TryLock(z.Ctx(), 0, 0)
	z.WantRefusal("TryLock(0)", err)
	wantConnectionClosed(z, "TryLock(0)", err)
	w := fixture.StartWaiter(z.Ctx(), late)
	r.AwaitEvent(t, tracing.EventRetry)
	z.Exec("CONFIG", "SET", "maxclients", "100")
	z.AwaitAndUnlock(3*time.Second, w)
}

// wantConnectionClosed fails the test unless err has one of the messages that
// docs/troubleshooting.md lists for a closed connection. Which one depends on when the
// client notices.
func wantConnectionClosed(z *fixture.Env, op string, err error) {
	z.Helper()
	for _, word := range []string{"broken pipe", "connection reset by peer", "EOF"} {
		if err != nil && strings.HasPrefix(err.Error(), `acquire "orders": `) && strings.HasSuffix(err.Error(), word) {
			return
		}
	}
	z.Errorf("%s: got %v, want an error about a closed connection", op, err)
}

// At maxmemory, a new acquire and a re-entry fail immediately with OOM. An existing hold
// is still renewed, and its inner and outer Unlock succeed. A waiter gets OOM once the
// lock is free.
func TestOutOfMemoryFailsAcquiresButNotRenewalsOrReleases(t *testing.T) {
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
		z.WantRefusal("Lock of a free lock", err, "OOM")
		_, err = z.Lock.Lock(outer.Context(z.Ctx()))
		z.WantRefusal("re-entry", err, "OOM")
		z.WantWithin(fixture.Slack, "the refusals", start)

		select {
		case <-outer.Done():
			z.Errorf("the hold ended with %v, want it renewed", outer.Err())
		case <-time.After(3 * fixture.ShortLease):
		}
		z.WantCount(outer, "2")
		z.MustUnlock(inner)
		z.WantCount(outer, "1")
		z.MustUnlock(outer)
		z.AwaitFree(fixture.Slack)
		z.Await(fixture.Slack, "the waiter has returned", w.Done)
		z.WantRefusal("the waiter", w.Err, "OOM")
	})
}

// After a failed save, Redis refuses all writes. A new acquire fails immediately with
// MISCONF, and so does a waiter at its next attempt. Unlock returns that error but ends
// the hold, and its release is retried in the background until Redis accepts writes.
func TestAFailedSaveEndsAcquiresAndWaitsWithMisconf(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewOn(t, redistest.Start(t, "--save", "3600", "1"))
		held := z.MustLock(z.Other)
		w := z.StartSubscribedWaiter(z.Lock)
		dump := filepath.Join(z.Server.Dir(), "dump.rdb") // a directory at this path makes the save fail
		if err := os.MkdirAll(filepath.Join(dump, "x"), 0o700); err != nil {
			z.Fatal(err)
		}
		z.Exec("BGSAVE")
		redistest.Eventually(z, fixture.Timeout, "the save has failed", func() bool {
			info := z.Server.Do(z.Ctx(), "INFO", "persistence").String()
			return strings.Contains(info, "rdb_last_bgsave_status:err")
		})
		start := time.Now()
		_, err := z.Client.RLock("more orders").Lock(z.Ctx())
		z.WantRefusal("Lock of a free lock", err, "MISCONF")
		z.WantWithin(fixture.Slack, "the refusal", start)
		z.Await(6*time.Second, "the waiter has returned", w.Done)
		z.WantRefusal("the waiter", w.Err, "MISCONF")
		z.WantRefusal("Unlock", held.Unlock(z.Ctx()), "MISCONF")
		z.WantError("Err", held.Err(), holdfast.ErrUnlocked)

		if err := os.RemoveAll(dump); err != nil {
			z.Fatal(err)
		}
		z.Exec("SAVE")
		z.AwaitFree(2 * time.Second)
	})
}

// A hold survives refusals that last for half of its lease. If they continue, it is
// reported as lost within the lease.
func TestRefusedRenewalsEndAHoldOnlyAfterItsTrustWindow(t *testing.T) {
	t.Parallel()
	redistest.NeedRedis(t, 7, 0, "scripts ignore min-replicas-to-write")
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
				z.Errorf("the hold ended with %v, want it renewed", h.Err())
			case <-time.After(refused):
			}
			z.Exec("CONFIG", "SET", "min-replicas-to-write", "0")
			_, err := z.Other.TryLock(z.Ctx(), lease, 0)
			z.WantError("another client's TryLock", err, holdfast.ErrNotAcquired)
			z.WantError("the hold", h.Err(), nil)
			z.MustUnlock(h)
		})
	}
}
