package otherdata

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestAReleaseKeepsDataThatWasStoredDuringTheHold(t *testing.T) {
	forEachKind(t, func(z env) {
		for _, data := range []hash{user, {"sku:17": "2"}, {"mode": "dark"}} {
			z.wantLoss("Do", z.storeUnder(z.Lock, data, 0))
			z.wantData(data, 0)
			_, err := z.Other.TryLock(z.Ctx(), time.Second, 0)
			z.WantAdvice("the next acquire", err, "other data")
			z.wantData(data, 0)
			z.clear()
		}
	})
}

func TestAReleaseKeepsTheTTLThatTheApplicationHasSet(t *testing.T) {
	forEachKind(t, func(z env) {
		for _, ttl := range []time.Duration{time.Hour, 10 * time.Second} {
			z.wantLoss("Do", z.storeUnder(z.Lock, user, ttl))
			if isReadWrite(z.Name()) {
				ttl = 0
			}
			z.wantData(user, ttl)
			z.clear()
		}
	})
}

func TestDataDoesNotInheritALongerLease(t *testing.T) {
	forEachKind(t, func(z env) {
		h := z.MustLock(z.Lock)
		z.store(user, 0)
		time.Sleep(lease / 2)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Hour), nil)
		time.Sleep(lease)
		z.wantLoss("Unlock", h.Unlock(z.Ctx()))
		z.wantData(user, 0)
		z.clear()

		h = z.MustLock(z.Lock)
		inner, err := z.Lock.Lock(h.Context(z.Ctx()), holdfast.WithLease(time.Hour))
		z.WantError("the reentry", err, nil)
		z.store(user, 0)
		z.MustUnlock(inner)
		time.Sleep(lease)
		z.wantLoss("Unlock after a reentry", h.Unlock(z.Ctx()))
		z.wantData(user, 0)
	})
}

func TestAPlainLockLeavesTheApplicationsMode(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z, data := newEnv(t), hash{"mode": "read", "path": "/a"}
		z.wantLoss("Do", z.storeUnder(z.Lock, data, 0))
		z.wantData(data, 0)
	})
}

func TestAReentryKeepsTheApplicationsMode(t *testing.T) {
	forEachKind(t, func(z env) {
		data := hash{"mode": "dark"}
		z.wantLoss("Do", z.Lock.Do(z.Ctx(), func(held context.Context) error {
			z.store(data, 0)
			return z.Lock.Do(held, func(context.Context) error { return nil })
		}))
		z.wantData(data, 0)
	})
}

func TestALossNamesAKeyOfAnotherType(t *testing.T) {
	forEachKind(t, func(z env) {
		for _, work := range []time.Duration{0, lease} {
			h := z.MustLock(z.Lock)
			z.Exec("SET", key, "text")
			time.Sleep(work)
			z.wantLoss("Unlock", h.Unlock(z.Ctx()))
			z.clear()
		}
	})
}

// Renewals have seen the data, and the application has removed it again.
func TestALockExpiresAfterTemporaryData(t *testing.T) {
	forEachKind(t, func(z env) {
		z.MustLock(z.Lock)
		z.Exec("HSET", key, "progress", "50")
		time.Sleep(lease / 2)
		_ = z.Client.Close()
		z.Exec("HDEL", key, "progress")
		time.Sleep(lease)
		z.wantExpired()
	})
}

func TestADeadReaderExpiresAfterTemporaryData(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newEnv(t)
		z.MustLock(kinds["read"](z.Client))
		_ = z.Client.Close()
		z.wantLoss("Do", z.storeUnder(kinds["read"](z.DirectClient()), hash{"progress": "50"}, 0))
		z.Exec("HDEL", key, "progress")
		time.Sleep(lease + time.Second)
		z.wantExpired()
	})
}

// The TTL that the last owner finds is the longer lease of a reader that has left.
func TestDataDoesNotInheritAReadersLease(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newEnv(t)
		z.wantLoss("Do", kinds["write"](z.Client).Do(z.Ctx(), func(held context.Context) error {
			reader, err := kinds["read"](z.Client).Lock(held, holdfast.WithLease(time.Hour))
			z.WantError("the reader", err, nil)
			z.MustUnlock(reader)
			z.store(user, 0)
			return nil
		}))
		z.wantData(user, 0)
	})
}

// A reentry with a short lease must not shorten the TTL after a renewal has seen data.
func TestAHoldStaysExclusiveIfTheDataIsDeletedAgain(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Lock)
		z.Exec("HSET", key, "name", "Ada")
		time.Sleep(lease / 2)
		z.Exec("HDEL", key, "name")
		inner, err := z.Lock.Lock(h.Context(z.Ctx()), holdfast.WithLease(time.Second))
		z.WantError("the reentry", err, nil)
		z.MustUnlock(inner)
		_, err = z.Other.TryLock(z.Ctx(), 3*time.Second, 0)
		z.WantError("another client", err, holdfast.ErrNotAcquired)
		z.MustUnlock(h)
		z.AwaitFree(fixture.Slack)
	})
}

func TestDataOutlivesAMinimumHoldTimeAndATransfer(t *testing.T) {
	fixture.ForEachSingleKind(t, func(e *fixture.Env, _ fixture.SingleKind) {
		z := env{e, e.Dial(e.Server.Addr())}
		z.wantLoss("Do", z.storeUnder(z.Lock, user, 0, holdfast.WithMinHold(time.Minute)))
		z.wantData(user, 0)
		z.clear()

		h := z.MustLock(z.Lock)
		z.store(user, 0)
		_, err := holdfast.GiveAway(z.Ctx(), h, 0)
		z.wantLoss("GiveAway", err)
		z.wantData(user, 0)
	})
}

func TestDataSurvivesALostReleaseOrReply(t *testing.T) {
	fixture.ForEachLoss(t, func(e *fixture.Env, d faultproxy.Decision, _ bool) {
		z := env{e, e.Dial(e.Server.Addr())}
		h := z.MustLock(z.Lock)
		z.store(user, 0)
		z.InjectFault(d)
		_ = h.Unlock(z.Ctx()) // a duplicate finds nothing to report
		z.wantData(user, 0)
	})
}

// Until the last owner leaves, the mode and the lease stay.
func TestDataOutlivesAllOwnersOfAReadWriteLock(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"read", "write"} {
		redistest.RunVirtual(t, first, func(t *testing.T) {
			z := newEnv(t)
			h := z.MustLock(kinds[first](z.Client))
			ctx := z.Ctx()
			if first == "write" {
				ctx = context.WithoutCancel(h.Context(ctx))
			}
			reader, err := kinds["read"](z.Client).Lock(ctx)
			z.WantError("the second owner", err, nil)
			z.store(user, 0)
			z.wantLoss("the first Unlock", h.Unlock(z.Ctx()))
			mode, ttl := z.admin.HGet(z.Ctx(), key, "mode").Val(), z.admin.PTTL(z.Ctx(), key).Val()
			if mode != "read" || ttl <= 0 {
				t.Errorf("got mode %q and a TTL of %v, want read and a lease", mode, ttl)
			}
			z.wantLoss("the last Unlock", reader.Unlock(z.Ctx()))
			z.wantData(user, 0)
		})
	}
}

func TestAReleaseKeepsDataWhenRedisIsOutOfMemory(t *testing.T) {
	forEachKind(t, func(z env) {
		h := z.MustLock(z.Lock)
		z.store(user, 0)
		z.Exec("CONFIG", "SET", "maxmemory", "1")
		z.wantLoss("Unlock", h.Unlock(z.Ctx()))
		z.wantData(user, 0)
	})
}

// Without PERSIST, a TTL of 100 years stands for none.
func TestAReleaseKeepsDataWithTheMinimalACL(t *testing.T) {
	t.Parallel()
	for name, acls := range map[string][]int{
		"plain": {fixture.ServerACL}, "fair": {fixture.ServerACL, fixture.FairLockACL},
		"read": {fixture.ServerACL, fixture.ReadWriteLockACL}, "write": {fixture.ServerACL, fixture.ReadWriteLockACL},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := newEnv(t)
			l := kinds[name](z.restrictedClient(acls...))
			z.wantLoss("Do", z.storeUnder(l, user, time.Hour))
			if !isReadWrite(t.Name()) {
				z.wantData(user, time.Hour)
			}
			z.clear()
			z.wantLoss("Do", z.storeUnder(l, user, 0))
			z.wantData(user, 36525*24*time.Hour)
			_, err := l.TryLock(z.Ctx(), time.Second, 0)
			z.WantAdvice("the next acquire", err, "other data")
		})
	}
}

func TestAQuorumLockKeepsTheDataOnEveryServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		servers := []env{newEnv(t), newEnv(t), newEnv(t)}
		z := servers[0]
		l := z.Client.RedLock(z.Lock, servers[1].Lock, servers[2].Lock)
		h := z.MustLock(l)
		time.Sleep(time.Second) // the last member may follow the majority
		data := hash{"sku:17": "2"}
		for _, s := range servers {
			s.store(data, 0)
		}
		z.wantLoss("Unlock", h.Unlock(z.Ctx()))
		time.Sleep(time.Second)
		_, err := l.ForceUnlock(z.Ctx())
		z.WantAdvice("ForceUnlock", err, "other data")
		for _, s := range servers {
			s.wantData(data, 0)
		}
	})
}

func TestLocksKeepDataOnACluster(t *testing.T) {
	t.Parallel()
	cluster := fixture.NewCluster(t, 1, 0)
	z := env{cluster.Env, cluster.Nodes.Client(t)}
	for name, open := range kinds {
		l := open(cluster.Client)
		z.wantLoss(name, z.storeUnder(l, user, 0))
		_, err := l.ForceUnlock(z.Ctx())
		z.WantAdvice(name, err, "other data")
		z.wantData(user, 0)
		z.clear()
	}
}

func TestNoScriptReadsAllOfAHugeHash(t *testing.T) {
	t.Parallel()
	const size = 260_000
	z := newEnv(t)
	rdb := z.Server.Client(t) // with the usual timeouts
	c := z.NewClient(rdb)
	h := z.MustLock(kinds["read"](c), holdfast.WithLease(time.Hour))
	for from := 0; from < size; from += 10_000 {
		fill := fmt.Sprintf("for i = %d, %d do redis.call('HSET', KEYS[1], 'sku:' .. i, '1') end return 1", from+1, from+10_000)
		z.WantError("HSET", rdb.Eval(z.Ctx(), fill, []string{key}).Err(), nil)
	}
	z.Exec("CONFIG", "RESETSTAT")
	z.wantLoss("Unlock", h.Unlock(z.Ctx()))
	for name, open := range kinds {
		_, err := open(c).ForceUnlock(z.Ctx())
		z.WantAdvice(name, err, "other data")
	}
	// A multi lock that needs several calls to force-unlock its members does this first.
	_, err := holdfast.OwnerOf(z.Ctx(), c.RLock(key))
	z.WantAdvice("OwnerOf", err, "other data")
	z.Exec("HSET", key, "mode", "write")
	_, err = holdfast.HolderOf(z.Ctx(), kinds["write"](c))
	z.WantAdvice("HolderOf", err, "other data")
	if stats := rdb.Info(z.Ctx(), "commandstats").Val(); strings.Contains(stats, "hkeys") || strings.Contains(stats, "hgetall") {
		t.Errorf("got %s, want neither HKEYS nor HGETALL", stats)
	}
	if got := rdb.HLen(z.Ctx(), key).Val(); got < size {
		t.Errorf("got %d fields, want at least %d", got, size)
	}
}

func TestDataOutlivesTheLockDelay(t *testing.T) {
	forEachKind(t, func(z env) {
		_ = z.Lock.Do(z.Ctx(), func(context.Context) error { z.store(user, 0); return context.Canceled })
		time.Sleep(2 * time.Second)
		z.wantData(user, 0)
	})
}

// A job records its failure after Do has returned, and exits.
func TestDataThatIsStoredDuringTheLockDelayOutlivesClose(t *testing.T) {
	forEachKind(t, func(z env) {
		_ = z.Lock.Do(z.Ctx(), func(context.Context) error { return context.DeadlineExceeded })
		z.store(user, 0)
		z.WantError("Close", z.Client.Close(), nil)
		time.Sleep(2 * time.Second)
		z.wantData(user, 0)
	})
}
