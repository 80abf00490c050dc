package tests

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// rewrittenRW returns a lock of a new client whose hook rewrites the keys of every script.
func (z *hazard) rewrittenRW(name string, rewrite func(string) string) *holdfast.ReadWriteLock {
	rdb := z.dial(z.server.Addr())
	rdb.AddHook(rewriteKeys(rewrite))
	return z.newClient(rdb).ReadWriteLock(name)
}

// Each case ends a hold while a reader remains. The script must find that reader's
// lease under the prefix, or it would free the lock.
func TestHazardKeyPrefixKeepsRemainingReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		const lease = 10 * time.Second // shorter than that of the hold that ends
		for _, ending := range []string{"read unlock", "downgrade", "force unlock"} {
			for _, name := range []string{ending, "{%d.-}:holdfast_writer:rwlock_timeout:1" + ending} {
				l := z.rewrittenRW(name, func(key string) string { return "app:" + key })
				side, ctx := l.WriteLock(), z.ctx()
				if ending == "read unlock" {
					side = l.ReadLock()
				}
				first := z.mustLock(side)
				if side == l.WriteLock() {
					ctx = first.Context(ctx)
				}
				reader, err := l.ReadLock().TryLock(ctx, 0, lease)
				if err != nil {
					t.Fatal(err)
				}
				if ending == "force unlock" {
					_, err = side.ForceUnlock(z.ctx())
				} else {
					err = first.Unlock(z.ctx())
				}
				z.want(name, err, nil)

				_, err = l.WriteLock().TryLock(z.ctx(), 0, 0)
				z.want(name+": write during the read", err, holdfast.ErrNotAcquired)
				if ttl, err := l.ReadLock().RemainingTTL(z.ctx()); ttl > lease || ttl < lease-slack {
					t.Errorf("%s: got TTL %v, %v, want %v", name, ttl, err, lease)
				}
				z.want(name+": last Unlock", reader.Unlock(z.ctx()), nil)
				_, err = l.WriteLock().TryLock(z.ctx(), 0, 0)
				z.want(name+": write after the read", err, nil)
			}
		}
	})
}

func TestHazardOtherKeyRewritesRefuseReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		for name, rewrite := range map[string]func(string) string{
			"suffix":         func(key string) string { return key + ":app" },
			"upper case":     strings.ToUpper,
			"varying prefix": func(key string) string { return fmt.Sprint(len(key), ":", key) },
		} {
			l := z.rewrittenRW("orders", rewrite)
			_, err := l.ReadLock().Lock(z.ctx())
			z.wantSaid(name, err, "only a fixed key prefix is supported")
			if z.exists(rewrite("orders")) {
				t.Fatalf("%s: got a held lock, want none", name)
			}
			z.mustUnlock(z.mustLock(l.WriteLock()))
		}
	})
}

// Older versions admit readers behind a key suffix. Those must not be treated as expired.
func TestHazardKeySuffixKeepsExistingReaders(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		l := z.rewrittenRW("orders", func(key string) string { return key + ":app" })
		z.redis("SET", keys.ReaderLease("orders", "old:1")+":app", 1, "PX", 30000)
		for _, c := range []struct {
			side        holdfast.Lock
			mode, owner string
			byOwner     bool
		}{
			{l.ReadLock(), "read", "old:2", true},
			{l.WriteLock(), "write", "old:2:write", true},
			{l.WriteLock(), "write", "old:2:write", false},
		} {
			z.redis("DEL", "orders:app")
			z.redis("HSET", "orders:app", "mode", c.mode, c.owner, 1, "old:1", 1)
			var err error
			if c.byOwner {
				_, err = holdfast.ForceUnlockOwner(z.ctx(), c.side, c.owner)
			} else {
				_, err = c.side.ForceUnlock(z.ctx())
			}
			z.wantSaid(c.mode, err, "only a fixed key prefix is supported")
			if n := z.server.Do(z.ctx(), "HLEN", "orders:app").Val(); n != int64(3) {
				t.Errorf("%s: got %v fields, want all 3", c.mode, n)
			}
		}
	})
}
