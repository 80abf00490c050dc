package holding_test

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/fairlock"
	"github.com/holdfast-go/holdfast/internal/advisory"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/holding"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
	"github.com/holdfast-go/holdfast/multilock"
	"github.com/holdfast-go/holdfast/redlock"
	"github.com/holdfast-go/holdfast/rlock"
)

// A bench is a lock of one kind on real servers: the same for two clients on each. Ours are behind proxies.
type bench struct {
	*testing.T
	kind         string
	servers      []*redis.Client
	proxies      []*faultproxy.Proxy
	engines      []*engine.Engine // ours
	members      []*engine.Lock   // ours; none if it is a single lock
	ours, theirs locking.Lock
}

// onEachKind runs a test for plain, fair, multi and quorum locks.
func onEachKind(t *testing.T, test func(b *bench)) {
	for kind, servers := range map[string]int{"plain": 1, "fair": 1, "multi": 2, "quorum": 3} {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			b := &bench{T: t, kind: kind}
			var behind []*redis.Client
			for range servers {
				server := redistest.Start(t)
				proxy := faultproxy.New(t, server.Addr(), 1)
				rdb := redistest.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: 300 * time.Millisecond})
				t.Cleanup(func() { _ = rdb.Close() })
				b.servers, b.proxies, behind = append(b.servers, server.Client(t)), append(b.proxies, proxy), append(behind, rdb)
			}
			b.theirs, _, _ = b.lock(kind, "theirs", b.servers)
			b.ours, b.members, b.engines = b.lock(kind, "ours", behind)
			for _, l := range []locking.Lock{b.theirs, b.ours} { // from here on both know their script
				if err := l.Do(t.Context(), func(context.Context) error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
			test(b)
			b.spoil(faultproxy.Pass) // before the clients close
		})
	}
}

func (b *bench) lock(kind, id string, servers []*redis.Client) (_ locking.Lock, members []*engine.Lock, engines []*engine.Engine) {
	for _, rdb := range servers {
		e := engine.New(engine.Config{
			Redis: rdb, Program: script.NewProgram(slices.Concat(rlock.Verbs(), fairlock.Verbs(), advisory.Scripts())...), ID: id, FirstOwner: 1,
			Watchdog: time.Minute, Logger: slog.New(slog.DiscardHandler),
			Retry: func() backoff.BackOff { return backoff.NewConstantBackOff(10 * time.Millisecond) },
		})
		b.Cleanup(func() { _ = e.Close() })
		engines = append(engines, e)
		if kind == "fair" {
			members = append(members, fairlock.New(e, name, name))
		} else {
			members = append(members, rlock.New(e, name, name))
		}
	}
	locks := make([]locking.Lock, len(members))
	for i, m := range members {
		locks[i] = m
	}
	switch kind {
	case "multi":
		return multilock.New(nil, locks...), members, engines
	case "quorum":
		return redlock.New(nil, locks...), members, engines
	}
	return members[0], nil, engines
}

// keys counts those that are locked.
func (b *bench) keys() (n int64) {
	b.Helper()
	for _, rdb := range b.servers {
		exists, err := rdb.Exists(b.Context(), name).Result()
		if err != nil {
			b.Fatal(err)
		}
		n += exists
	}
	return n
}

func (b *bench) want(deed string, err, target error) {
	b.Helper()
	(&world{T: b.T}).want(deed, err, target)
}

// hold acquires on all servers. Of a quorum lock a member that was slow is given back: then it begins anew.
func (b *bench) hold(lease time.Duration) (h locking.Hold) {
	b.Helper()
	redistest.Eventually(b.T, 20*time.Second, "all members are held", func() bool {
		var err error
		if h, err = b.ours.TryLock(b.Context(), 5*time.Second, lease); err != nil {
			b.Fatal(err)
		}
		// No signal tells that a late member has joined.
		for start := time.Now(); time.Since(start) < time.Second; time.Sleep(time.Millisecond) {
			if b.keys() == int64(len(b.servers)) && holding.Joined(h, b.members...) {
				return true
			}
		}
		_ = h.Unlock(b.Context())
		return false
	})
	return h
}

// spoil has every script of ours that names the verb, "acquire" say, meet a fault; without verbs, none.
func (b *bench) spoil(d faultproxy.Decision, verbs ...string) {
	for _, proxy := range b.proxies {
		proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
			for _, verb := range verbs {
				if c.Runs("rlock."+verb) || c.Runs("fairlock."+verb) {
					return d
				}
			}
			return faultproxy.Pass
		})
	}
}

// closes closes our clients, which have nothing to wait for.
func (b *bench) closes() {
	b.Helper()
	start := time.Now()
	for _, e := range b.engines {
		if err := e.Close(); err != nil {
			b.Error(err)
		}
	}
	if took := time.Since(start); took > time.Second {
		b.Errorf("Close took %v", took)
	}
}
