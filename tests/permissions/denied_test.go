package permissions

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// lockerRules are the rights that locks need, on single servers.
var lockerRules = []any{
	"reset", "on", ">secret", "~*", "&*", "+evalsha", "+eval", "+exists", "+hexists", "+hget", "+hset", "+hdel", "+hlen",
	"+pexpire", "+pttl", "+del", "+publish", "+subscribe", "+unsubscribe", "+ping", "+info",
}

// locker makes a user of that name with just these rights, and a client of his.
func locker(z *fixture.Env, opts ...holdfast.Option) *holdfast.Client {
	z.Helper()
	acl(z, lockerRules...)
	rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) { o.Username, o.Password = "locker", "secret" })
	c := z.NewClient(rdb, opts...)
	if _, err := c.RLock("warm-up").IsLocked(z.Ctx()); err != nil {
		z.Fatal(err)
	}
	return c
}

func acl(z *fixture.Env, rules ...any) {
	z.Helper()
	z.Exec(append([]any{"ACL", "SETUSER", "locker"}, rules...)...)
}

// Rights are taken away mid-run: callers, waiters and holders are all told.
func TestHazardRightsAreTaken(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name string
		take func(z *fixture.Env)
		says string
	}{
		{"scripts", func(z *fixture.Env) { acl(z, "-evalsha", "-eval") }, "NOPERM"},
		{"the user is deleted", func(z *fixture.Env) { z.Exec("ACL", "DELUSER", "locker") }, "WRONGPASS"},
		{"a new password", func(z *fixture.Env) {
			acl(z, "resetpass", ">another")
			z.Exec("CLIENT", "KILL", "USER", "locker")
		}, "WRONGPASS"},
		{"the key", func(z *fixture.Env) { acl(z, "resetkeys", "~other:*") }, "ermission"}, // 6.2 and 7 word it differently
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z := fixture.New(t)
			c := locker(z, holdfast.WithWatchdogTimeout(2*time.Second))
			lock := c.RLock("orders")
			held := z.MustLock(z.Other)
			w := z.StartSubscribedWaiter(lock)
			mine := z.MustLock(c.RLock("more orders"))
			row.take(z)
			start := time.Now()

			_, err := c.RLock("free orders").TryLock(z.Ctx(), 3*time.Second, 0)
			z.WantRefusal("TryLock", err, row.says)
			z.WantWithin(3*time.Second, "TryLock", start)
			z.Await(6*time.Second, "the waiter is told", w.Done)
			z.WantRefusal("the waiter", w.Err, row.says)
			z.Await(2*time.Second, "the holder is told", mine.Done())
			z.WantError("the hold", mine.Err(), holdfast.ErrLost)
			z.WantError("Unlock", mine.Unlock(z.Ctx()), holdfast.ErrLost)
			z.WantCount(held, "1")
			z.MustUnlock(held)
		})
	}
}

// The server wants a password that the client does not have.
func TestHazardPasswordIsWanted(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t, holdfast.WithWatchdogTimeout(2*time.Second))
		h := z.MustLock(z.Lock)
		w := z.StartSubscribedWaiter(z.Other)
		wantsPassword(z)
		start := time.Now()
		_, err := z.Client.RLock("more orders").TryLock(z.Ctx(), 3*time.Second, 0)
		z.WantRefusal("TryLock", err, "NOAUTH")
		z.WantWithin(3*time.Second, "TryLock", start)
		z.Await(6*time.Second, "the waiter is told", w.Done)
		z.WantRefusal("the waiter", w.Err, "NOAUTH")
		z.Await(2*time.Second, "the holder is told", h.Done())
		z.WantError("the hold", h.Err(), holdfast.ErrLost)
	})
}

// Before it has a password Redis reads no long command: it refuses one in other words, and hangs up.
func TestHazardPasswordIsWantedOfMany(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		z.MustUnlock(z.MustLock(z.Lock))
		wantsPassword(z)
		for kind, lock := range map[string]func(c *holdfast.Client, i int) holdfast.Lock{
			"plain": func(c *holdfast.Client, i int) holdfast.Lock { return c.RLock(fmt.Sprint("orders ", i)) },
			"fair":  func(c *holdfast.Client, i int) holdfast.Lock { return c.FairLock(fmt.Sprint("orders ", i)) },
			"multi": func(c *holdfast.Client, i int) holdfast.Lock {
				name := fmt.Sprint("orders ", i)
				return c.MultiLock(c.RLock(name), c.RLock(name+" too"), c.FairLock(name+" three"))
			},
		} {
			fresh := func() *holdfast.Client { // it knows no connection that is hung up
				return z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) { o.ReadTimeout = fixture.Timeout }))
			}
			_, err := lock(fresh(), 0).TryLock(z.Ctx(), 0, 0)
			z.WantRefusal("TryLock at once, "+kind, err, "NOAUTH")
			_, err = lock(fresh(), 0).ForceUnlock(z.Ctx())
			z.WantRefusal("ForceUnlock, "+kind, err, "NOAUTH")
			var all sync.WaitGroup
			for i := range 50 { // they travel together, and some on a connection that is hung up just then
				all.Go(func() {
					_, err := lock(z.Client, i).TryLock(z.Ctx(), 3*time.Second, 0)
					z.WantRefusal("TryLock, "+kind, err, "NOAUTH")
				})
			}
			all.Wait()
		}
	})
}

// wantsPassword has the server want a password from now on, and from everybody.
func wantsPassword(z *fixture.Env) {
	z.Helper()
	z.Exec("CONFIG", "SET", "requirepass", "secret")
	z.Exec("CLIENT", "KILL", "TYPE", "normal")
	z.Exec("CLIENT", "KILL", "TYPE", "pubsub")
}

// Who may not publish still frees the lock, and the waiter finds out by itself.
func TestHazardPublishIsForbidden(t *testing.T) {
	t.Parallel()
	for name, rules := range map[string][]any{
		"the command": {"-publish"},
		"the channel": {"resetchannels", "&other:*"},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			h := z.MustLock(locker(z).RLock("orders"))
			w := z.StartSubscribedWaiter(z.Other)
			acl(z, rules...)
			z.MustUnlock(h)
			z.WantError("Err", h.Err(), holdfast.ErrUnlocked)
			z.AwaitAndUnlock(6*time.Second, w)
		})
	}
}

// Who may not subscribe is told why it cannot wait, instead of waiting deaf.
func TestHazardSubscribeIsForbidden(t *testing.T) {
	t.Parallel()
	for name, rules := range map[string][]any{
		"the command": {"-subscribe"},
		"the channel": {"resetchannels", "&other:*"},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			lock := locker(z).RLock("orders")
			acl(z, rules...)
			held := z.MustLock(z.Other)
			w := fixture.StartWaiter(z.Ctx(), lock)
			z.Await(3*time.Second, "the waiter is told", w.Done)
			z.WantRefusal("the waiter", w.Err, "NOPERM")
			z.WantCount(held, "1")
			z.MustUnlock(held)
		})
	}
}

// Check names what is wrong, and leaves nothing behind.
func TestHazardCheck(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name  string
		spoil func(z *fixture.Env)
		says  []string // nothing: all is well
	}{
		{"all is well", func(*fixture.Env) {}, nil},
		{"without the right to ask", func(z *fixture.Env) { acl(z, "-info") }, nil},
		{"no scripts", func(z *fixture.Env) { acl(z, "-eval", "-evalsha") }, []string{"acquire", "NOPERM"}},
		{"no keys", func(z *fixture.Env) { acl(z, "resetkeys", "~other:*") }, []string{"acquire"}},
		{"no SUBSCRIBE", func(z *fixture.Env) { acl(z, "-subscribe") }, []string{"subscribe", "NOPERM"}},
		{"no PUBLISH", func(z *fixture.Env) { acl(z, "-publish") }, []string{"publish"}},
		{"no channel", func(z *fixture.Env) { acl(z, "resetchannels", "&other:*") }, []string{"subscribe", "publish"}},
		{"no renewal", func(z *fixture.Env) { acl(z, "-hexists") }, []string{"renew"}},
		{"no force-unlock", func(z *fixture.Env) { acl(z, "-hlen") }, []string{"force-unlock"}},
		{"no leases", func(z *fixture.Env) { acl(z, "-pexpire") }, []string{"acquire"}},
		{"eviction", func(z *fixture.Env) {
			z.Exec("CONFIG", "SET", "maxmemory", "100mb")
			z.Exec("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
		},
			[]string{"maxmemory-policy", "volatile-lru", "noeviction"}},
		{"a replica", func(z *fixture.Env) { z.Exec("REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.Start(z).Port)) },
			[]string{"replica"}},
		{"too little memory", func(z *fixture.Env) { z.Exec("CONFIG", "SET", "maxmemory", "100kb") }, []string{"OOM"}},
		{"a black hole", func(z *fixture.Env) { z.Proxy.BlackHole(true) }, []string{"timeout"}},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z := fixture.New(t)
			c := locker(z)
			row.spoil(z)
			ctx, cancel := context.WithTimeout(z.Ctx(), 4*time.Second)
			defer cancel()
			start := time.Now()
			err := c.Check(ctx)
			z.WantWithin(4*time.Second, "Check", start)
			if (err == nil) != (row.says == nil) {
				z.Fatalf("Check: got %v, want one that says %q", err, row.says)
			}
			for _, word := range row.says {
				if !strings.Contains(err.Error(), word) {
					z.Errorf("Check: got %q, want it to say %q", err, word)
				}
			}
			if n := z.Server.Do(z.Ctx(), "DBSIZE").Val(); n != int64(0) {
				z.Errorf("Check left %v keys", n)
			}
		})
	}
}

// queueRights are those that a fair lock needs beside.
var queueRights = []string{"time", "llen", "lrange", "lindex", "lpos", "rpush", "lpop", "lrem", "zscore", "zadd", "zrem", "zrevrange"}

// Of a client that makes fair locks Check tries their rights as well: it names the one that is
// missing, whichever it is, and leaves neither lock nor queue behind.
func TestHazardCheckOfFairLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := locker(z)
		z.WantError("Check without a fair lock, and without its rights", c.Check(z.Ctx()), nil)
		c.FairLock("orders")
		left := func(deed string) {
			if n := z.Server.Do(z.Ctx(), "DBSIZE").Val(); n != int64(0) {
				z.Errorf("%s: Check left %v keys: %v", deed, n, z.Server.Do(z.Ctx(), "KEYS", "*").Val())
			}
		}
		check := func(deed string, words ...string) {
			err := c.Check(z.Ctx())
			for _, word := range append([]string{"fair lock: "}, words...) {
				if err == nil || !strings.Contains(err.Error(), word) {
					z.Errorf("%s: got %v, want it to say %q", deed, err, word)
				}
			}
			left(deed)
		}
		check("without any of its rights", "acquire")
		for _, right := range queueRights {
			acl(z, "+"+right)
		}
		z.WantError("with all rights", c.Check(z.Ctx()), nil)
		left("with all rights")
		for _, right := range queueRights {
			acl(z, "-"+right)
			check("without "+right, "NOPERM", "'"+right+"'") // 7.0 says it like that to a command, to a script only that one is forbidden
			acl(z, "+"+right)
		}
		acl(z, "resetkeys", "~holdfast-check-*")
		check("without its keys", "NOPERM")
		acl(z, "resetkeys", "~*", "resetchannels", "&redisson_lock__channel:{holdfast-check-????????-????-????-????-????????????}") // the plain lock's
		check("without its channels", "publish", "subscribe")
		acl(z, "allchannels")
		z.WantError("with all rights", c.Check(z.Ctx()), nil)
		left("with all rights")
	})
}

func TestHazardCheckOfFairLocksOnACluster(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 2, 0)
	z := &fixture.Env{T: t}
	c := z.NewClient(cluster.Client(t))
	c.FairLock("orders")
	z.WantError("Check", c.Check(z.Ctx()), nil)
	for _, node := range cluster.Nodes {
		if n := node.Do(z.Ctx(), "DBSIZE").Val(); n != int64(0) {
			t.Errorf("Check left %v keys", n)
		}
	}
}

// ofFairCheck tells whether Check has come to subscribe for the fair lock: its channel is named after that of the
// plain lock, and the owner.
func ofFairCheck(cmd faultproxy.Command) bool {
	return cmd.Name == "SUBSCRIBE" && strings.Contains(cmd.Args[0], "}:")
}

// allButLpop has the client make a fair lock, for which it has all rights but one.
func allButLpop(z *fixture.Env, c *holdfast.Client) {
	z.Helper()
	c.FairLock("orders")
	for _, right := range queueRights {
		acl(z, "+"+right)
	}
	acl(z, "-lpop")
}

// A client that is closed during its Check is told so, whatever else is wrong.
func TestHazardCloseDuringCheckOfFairLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := locker(z)
		allButLpop(z, c)
		closed := make(chan error, 1)
		z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if ofFairCheck(cmd) {
				go func() { closed <- c.Close() }() // ends with the client
				return faultproxy.DropRequest
			}
			return faultproxy.Pass
		})
		err := c.Check(z.Ctx())
		z.WantError("Check", err, holdfast.ErrClosed)
		if err == nil || !strings.Contains(err.Error(), "NOPERM") {
			z.Errorf("Check: got %v, want it to name the right that is missing too", err)
		}
		z.WantError("Close", <-closed, nil)
	})
}

// The server falls silent when a right is missing and they are tried, and the Redis client's own patience is long.
func TestHazardCheckOfFairLocksEndsWithItsContext(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		allButLpop(z, locker(z))
		open := make(chan struct{})
		t.Cleanup(func() { close(open) })
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) {
			o.Username, o.Password, o.ReadTimeout = "locker", "secret", fixture.Timeout
		}))
		c.FairLock("orders")
		z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Name == "TIME" { // the first of them
				return faultproxy.GateRequest(open)
			}
			return faultproxy.Pass
		})
		ctx, cancel := context.WithTimeout(z.Ctx(), 2*time.Second)
		defer cancel()
		start := time.Now()
		err := c.Check(ctx)
		z.WantWithin(2*time.Second, "Check", start)
		if err == nil || !strings.Contains(err.Error(), "fair lock: ") {
			z.Errorf("Check: got %v, want it to say what was found until then", err)
		}
		if z.Proxy.Seen()["TIME"] == 0 {
			t.Fatal("the rights were not tried")
		}
	})
}

// The context ends while the rights are tried, which leaves a queue: that has no lease, and is deleted all the same.
func TestHazardCheckOfFairLocksLeavesNoQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := locker(z)
		allButLpop(z, c)
		ctx, cancel := context.WithCancel(z.Ctx())
		defer cancel()
		z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Name == "LPOP" {
				cancel()
				return faultproxy.DropReply
			}
			return faultproxy.Pass
		})
		if err := c.Check(ctx); err == nil {
			z.Error("Check: got no error, want that of a right that is missing")
		}
		if ctx.Err() == nil {
			t.Fatal("the rights were not tried")
		}
		redistest.Eventually(t, 5*time.Second, "nothing is left", func() bool { return z.Server.Do(z.Ctx(), "DBSIZE").Val() == int64(0) })
	})
}
