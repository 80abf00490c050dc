package replication

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// These events lose no lock, and must pause neither the clients in use nor a new one.
func TestHarmlessEventsStartNoGracePeriod(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(z *fixture.Env, clients []*holdfast.Client){
		"the marker expires": func(z *fixture.Env, _ []*holdfast.Client) {
			time.Sleep(2*time.Minute + time.Second)
			if z.Exists(fixture.EpochKey) {
				z.Error("got a marker after two minutes, want none")
			}
		},
		"a flush lies long before": func(z *fixture.Env, _ []*holdfast.Client) {
			time.Sleep(time.Minute)
			z.Exec("FLUSHALL")
		},
		"the marker expires while the clients are suspended": func(z *fixture.Env, _ []*holdfast.Client) { z.Exec("DEL", fixture.EpochKey) },
		"it does so after a flush of another database": func(z *fixture.Env, clients []*holdfast.Client) {
			z.WantError("FLUSHDB", z.Dial(z.Server.Addr(), func(o *redis.Options) { o.DB = 1 }).FlushDB(z.Ctx()).Err(), nil)
			time.Sleep(40 * time.Second)
			z.Exec("PEXPIRE", fixture.EpochKey, time.Second.Milliseconds())
			for _, c := range clients {
				wantNoGrace(z, c)
			}
			z.Exec("DEL", fixture.EpochKey)
		},
		"connections and scripts are lost": func(z *fixture.Env, _ []*holdfast.Client) {
			z.Exec("CLIENT", "KILL", "TYPE", "normal")
			z.Exec("SCRIPT", "FLUSH")
		},
		"the replication ID changes, as with a first replica": func(z *fixture.Env, _ []*holdfast.Client) { z.Exec("DEBUG", "CHANGE-REPL-ID") },
		"a full cache evicts the marker": func(z *fixture.Env, _ []*holdfast.Client) {
			z.Exec("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
			z.Exec("CONFIG", "SET", "maxmemory", 1)
			redistest.AwaitServer(z.T, "the marker is evicted", func() bool { return !z.Exists(fixture.EpochKey) })
			z.Exec("CONFIG", "SET", "maxmemory", 0)
		},
		"the TTL grows, as if the clock jumped back": func(z *fixture.Env, _ []*holdfast.Client) {
			z.Exec("PEXPIRE", fixture.EpochKey, time.Hour.Milliseconds())
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.NewOn(t, startWithDebug(t))
			z.Exec("FLUSHALL") // which stays in the server's statistics
			clients := z.Clients(2)
			for range 2 {
				for _, c := range clients {
					wantNoGrace(z, c)
				}
			}
			event(z, clients)
			for _, c := range append(clients, z.DirectClient()) {
				wantNoGrace(z, c)
			}
		})
	}
}

// startWithDebug starts a server that permits DEBUG, which Redis 6.2 does without being told.
func startWithDebug(t *testing.T) *redistest.Server {
	server := redistest.Start(t)
	if major, _ := server.Version(); major < 7 {
		return server
	}
	return redistest.Start(t, "--enable-debug-command", "yes")
}

func TestAClockThatJumpsBackDoesNotProlongOrRepeatAGracePeriod(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		client := useServer(s.Env, s.newProcess())
		losses["promotion"](s)()
		_, err := withTimeout(client.RLock("orders").Lock, 50*time.Millisecond)(s.Ctx())
		s.WantError("TryLock", err, holdfast.ErrUnavailable)
		s.Exec("PEXPIRE", fixture.EpochKey, time.Hour.Milliseconds())
		wantGrace(s.Env, nil, s.newProcess().RLock("orders").Lock)
		s.Exec("PEXPIRE", fixture.EpochKey, time.Hour.Milliseconds())
		wantNoGrace(s.Env, s.newProcess())
	})
}

// The only user of a database knows whether a flush has lost a lock.
func TestAFlushPausesASoleClientOnlyIfItReliesOnAHold(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		for range 3 {
			wantNoGrace(z, z.Client)
			for _, name := range fixture.NumberedNames("left to expire %d", 100) {
				z.MustLock(z.Client.RLock(name), holdfast.WithLease(time.Minute))
			}
			z.Exec("FLUSHALL")
		}
		first := z.MustLock(z.Lock)
		z.Exec("FLUSHALL")
		wantGrace(z, first, z.Lock.Lock)

		polled := z.MustLock(z.Lock, holdfast.WithLease(time.Minute))
		z.WantError("Err", polled.Err(), nil)
		z.Exec("FLUSHALL")
		wantGrace(z, polled, z.Lock.Lock)
	})
}

// Where the marker cannot work, locks work without it and leave no key. The client does not keep
// trying it, and Check says why.
func TestLocksWorkWhereTheGracePeriodIsInactive(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rules, reason string
		opts          []holdfast.Option
	}{
		"no INFO":                   {rules: "~* -info", reason: "with INFO"},
		"no marker":                 {rules: "~unrelated* ~holdfast-check-*", reason: fixture.EpochKey},
		"WithoutBatching":           {rules: "~*", reason: "WithoutBatching", opts: []holdfast.Option{holdfast.WithoutBatching()}},
		"turned off, so no warning": {rules: "~*", opts: []holdfast.Option{fixture.WithoutGrace}},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			rules := []any{"ACL", "SETUSER", "app", "on", ">secret", "&*", "+@all"}
			for rule := range strings.FieldsSeq(c.rules) {
				rules = append(rules, rule)
			}
			z.Exec(rules...)
			var log fixture.Log
			rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.Username, o.Password = "app", "secret" })
			client := useServer(z, z.NewClient(rdb, append(c.opts, holdfast.WithLogger(log.Logger()))...))
			time.Sleep(time.Second) // the client tests its hooks in the background
			before := z.Proxy.Seen()
			for range 20 {
				wantNoGrace(z, client)
				time.Sleep(time.Second)
			}
			if got := z.Proxy.Seen(); got["EVAL"] != before["EVAL"] || got["HGET"] > 0 || z.Exists(fixture.EpochKey) {
				t.Errorf("got the commands %v after %v, or a marker, want no checks", got, before)
			}
			z.WantError("Check", client.Check(z.Ctx()), nil)
			_, warning, warned := strings.Cut(log.Text(t), "grace period is inactive")
			if warned != (c.reason != "") || !strings.Contains(warning, c.reason) {
				t.Errorf("got the log\n%swant the reason %q", log.Text(t), c.reason)
			}
		})
	}
}

// The check can make an acquire a pipeline, which such a hook may not see. A client must still use
// one key for a lock, and be protected.
func TestAHookThatPrefixesKeysKeepsOneKeyAndTheGracePeriod(t *testing.T) {
	t.Parallel()
	both := fixture.KeyPrefix("app:")
	for name, hook := range map[string]redistest.Hook{"all scripts": both, "ProcessHook alone": {Command: both.Command}} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			connect := func() *holdfast.Client {
				rdb := z.Dial(z.Server.Addr())
				rdb.AddHook(hook)
				return useServer(z, z.NewClient(rdb))
			}
			holder, rival := connect(), connect()
			first := z.MustLock(holder.RLock("orders"))
			if got := z.Server.LockKeys(t, "*"); fmt.Sprint(got) != "[app:orders]" || !z.Exists("app:"+fixture.EpochKey) {
				t.Errorf("got the keys %q, want app:orders and a marker with that prefix", got)
			}
			z.Exec("FLUSHALL")
			wantGrace(z, first, rival.RLock("orders").Lock)
		})
	}
}

// The application has not asked for a marker, and its mapper may give all names a few keys.
func TestTheMarkerStaysOutOfTheLocksOfAStripingMapper(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		client := z.DirectClient(holdfast.WithNameMapper(func(string) string { return "stripe" }))
		wantNoGrace(z, client)
		wantNoGrace(z, client)
		if got := z.Server.LockKeys(z, "*"); len(got) > 0 || !z.Exists(fixture.EpochKey) {
			z.Errorf("got the keys %q, want only an unmapped marker", got)
		}
	})
}

// A witness costs Redis more than the lock, so it follows only two batches a second.
func TestALockTakesTwoRoundTripsAndFewWitnesses(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var trips atomic.Int64
		rdb := z.Dial(z.Server.Addr())
		z.WantError("PING", rdb.Ping(z.Ctx()).Err(), nil)
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			if name := cmds[0].Name(); name != "hello" && name != "client" { // these are concurrent
				trips.Add(1)
			}
			return send()
		}))
		lock := z.NewClient(rdb).RLock("orders")
		h := z.MustLock(lock)
		if got := trips.Load(); got != 1 {
			t.Errorf("the first acquire: got %d round trips, want 1", got)
		}
		z.MustUnlock(h)
		time.Sleep(time.Second)
		trips.Store(0)
		before := z.CommandCount("info")
		for range 50 {
			z.WantError("Do", lock.Do(z.Ctx(), func(context.Context) error { return nil }), nil)
			time.Sleep(40 * time.Millisecond)
		}
		if got, witnesses := trips.Load(), z.CommandCount("info")-before; got > 101 || witnesses > 10 {
			t.Errorf("50 locks in 2s: got %d round trips and %d INFO, want 100 and two for each of 4 witnesses", got, witnesses)
		}
	})
}

// The restart took longer than a marker lives, as with a large snapshot. The holder's lease is
// longer still.
func TestAHolderStartsAGracePeriodAfterASlowRestart(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		first := s.MustLock(s.newProcess().RLock("orders"), holdfast.WithLease(time.Hour))
		first.Done() // the program relies on the hold
		s.WantError("refusing connections", s.Proxy.Refuse(true), nil)
		s.Proxy.KillAll()
		restart(s.Env)
		time.Sleep(90 * time.Second)
		s.WantError("accepting connections", s.Proxy.Refuse(false), nil)
		redistest.Eventually(t, fixture.Grace, "the holder has reached the server", func() bool { return s.Exists(fixture.EpochKey) })
		wantGrace(s.Env, first, s.DirectClient().RLock("orders").Lock)
	})
}

// After such a restart, the holder's own acquire is the first to reach the server.
func TestAHoldersAcquireStartsAGracePeriodAfterASlowRestart(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		rdb := s.Dial(s.Proxy.Addr())
		var loading atomic.Bool
		rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			if !loading.Load() || cmds[0].Name() != "evalsha" || strings.Contains(cmds[0].String(), "server.check") {
				return send()
			}
			cmds[0].SetErr(io.EOF)
			return io.EOF
		}))
		client := s.NewClient(rdb, fixture.WithoutClientInfo)
		first := s.MustLock(client.RLock("orders"), holdfast.WithLease(time.Hour))
		s.WantError("Err", first.Err(), nil)
		loading.Store(true)
		restart(s.Env)
		time.Sleep(90 * time.Second)
		_, err := withTimeout(client.RLock("orders").Lock, 500*time.Millisecond)(s.Ctx())
		s.WantRefusal("TryLock", err, "grace period")
		loading.Store(false)
		wantGrace(s.Env, first, s.DirectClient().RLock("invoices").Lock)
	})
}
