package proxies

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// rewrittenRW returns a lock of a new client whose hook rewrites the keys of every
// script.
func rewrittenRW(z *fixture.Env, name string, rewrite func(string) string) *holdfast.ReadWriteLock {
	rdb := z.Dial(z.Server.Addr())
	rdb.AddHook(fixture.RewriteKeys(rewrite))
	return z.NewClient(rdb).ReadWriteLock(name)
}

// A hook prefixes all keys, and each case ends a hold while a reader remains. The script
// must find that reader's lease under the prefix: the lock gets that lease as its TTL,
// and admits a writer only after the reader has unlocked.
func TestAKeyPrefixHookKeepsRemainingReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		const lease = 10 * time.Second // shorter than that of the hold that ends
		for _, ending := range []string{"read unlock", "downgrade", "force unlock"} {
			for _, name := range []string{ending, "{%d.-}:holdfast_writer:rwlock_timeout:1" + ending} {
				l := rewrittenRW(z, name, func(key string) string { return "app:" + key })
				side, ctx := l.WriteLock(), z.Ctx()
				if ending == "read unlock" {
					side = l.ReadLock()
				}
				first := z.MustLock(side)
				if side == l.WriteLock() {
					ctx = first.Context(ctx)
				}
				reader, err := l.ReadLock().TryLock(ctx, 0, lease)
				if err != nil {
					t.Fatal(err)
				}
				if ending == "force unlock" {
					_, err = side.ForceUnlock(z.Ctx())
				} else {
					err = first.Unlock(z.Ctx())
				}
				z.WantError(name, err, nil)

				_, err = l.WriteLock().TryLock(z.Ctx(), 0, 0)
				z.WantError(name+": write during the read", err, holdfast.ErrNotAcquired)
				if ttl, err := l.ReadLock().RemainingTTL(z.Ctx()); ttl > lease || ttl < lease-fixture.Slack {
					t.Errorf("%s: got TTL %v, %v, want %v", name, ttl, err, lease)
				}
				z.WantError(name+": last Unlock", reader.Unlock(z.Ctx()), nil)
				_, err = l.WriteLock().TryLock(z.Ctx(), 0, 0)
				z.WantError(name+": write after the read", err, nil)
			}
		}
	})
}

// The scripts derive the lease keys of other readers from the lock's key, which works
// only with a fixed prefix. With any other rewrite, Lock of a read lock fails with that
// reason and locks nothing. Write locks need no such keys, and still work.
func TestReadLocksAreRefusedIfAHookRewritesKeysOtherThanByPrefix(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for name, rewrite := range map[string]func(string) string{
			"suffix":         func(key string) string { return key + ":app" },
			"upper case":     strings.ToUpper,
			"varying prefix": func(key string) string { return fmt.Sprint(len(key), ":", key) },
		} {
			l := rewrittenRW(z, "orders", rewrite)
			_, err := l.ReadLock().Lock(z.Ctx())
			z.WantRefusal(name, err, "only a fixed key prefix is supported")
			if z.Exists(rewrite("orders")) {
				t.Fatalf("%s: got a held lock, want none", name)
			}
			z.MustUnlock(z.MustLock(l.WriteLock()))
		}
	})
}

// Older versions admit readers behind a hook that appends a suffix. A forced release
// cannot find their leases, so it must fail instead of treating them as expired.
// ForceUnlock and ForceUnlockOwner both name the cause and remove no owner.
func TestForceUnlockBehindAKeySuffixKeepsExistingReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		l := rewrittenRW(z, "orders", func(key string) string { return key + ":app" })
		z.Exec("SET", keys.ReaderLease("orders", "old:1000000000000001")+":app", 1, "PX", 30000)
		for _, c := range []struct {
			side        holdfast.Lock
			mode, owner string
			byOwner     bool
		}{
			{l.ReadLock(), "read", "old:1000000000000002", true},
			{l.WriteLock(), "write", "old:1000000000000002:write", true},
			{l.WriteLock(), "write", "old:1000000000000002:write", false},
		} {
			z.Exec("DEL", "orders:app")
			z.Exec("HSET", "orders:app", "mode", c.mode, c.owner, 1, "old:1000000000000001", 1)
			var err error
			if c.byOwner {
				_, err = holdfast.ForceUnlockOwner(z.Ctx(), c.side, c.owner)
			} else {
				_, err = c.side.ForceUnlock(z.Ctx())
			}
			z.WantRefusal(c.mode, err, "only a fixed key prefix is supported")
			if n := z.Server.Do(z.Ctx(), "HLEN", "orders:app").Val(); n != int64(3) {
				t.Errorf("%s: got %v fields, want all 3", c.mode, n)
			}
		}
	})
}

// A prefix moves a lock's key to a different slot than its auxiliary keys. Plain locks
// have one key and work. The other types fail with an error that names the hook.
func TestAKeyPrefixHookOnAClusterSupportsOnlyPlainLocks(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	connect := func() *holdfast.Client {
		rdb := z.Nodes.Client(t)
		rdb.AddHook(fixture.KeyPrefix("app:"))
		return z.NewClient(rdb)
	}
	c, observer := connect(), connect()
	names := fixture.NumberedNames("orders:%d", 16)
	holds := z.LockAll(c, names)
	wantLocked(z.Env, observer, names, true)
	z.UnlockAll(holds)
	wantLocked(z.Env, observer, names, false)
	for _, l := range []holdfast.Lock{c.FairLock("orders"), c.FencedLock("orders"), c.ReadWriteLock("orders").WriteLock()} {
		_, err := l.Lock(z.Ctx())
		z.WantAdvice("Lock", err, "CROSSSLOT", "key-prefix hook")
	}
}

// The hook prefixes only commands that are sent alone. Every operation must still use the
// prefixed key, with and without batching.
func TestLocksKeepTheirPrefixIfAHookSkipsPipelines(t *testing.T) {
	onServerAndCluster(t, func(z *fixture.Env, rdb redis.UniversalClient) {
		rdb.AddHook(redistest.Hook{Command: fixture.KeyPrefix("app:").Command})
		observer := z.NewClient(rdb)
		for _, opts := range [][]holdfast.Option{nil, {holdfast.WithoutBatching()}} {
			wantCorrectRouting(z, z.NewClient(rdb, opts...), observer, fixture.NumberedNames("orders:%d", 8))
		}
	})
}
