package permissions

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Each case removes a permission or misconfigures the server. Check must return by its
// deadline with an error that names the cause, and must delete its test keys.
func TestCheckNamesEachProblemAndLeavesNoKeys(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name  string
		setup func(z *fixture.Env)
		want  []string // words in the error; nil if Check succeeds
	}{
		{"no problem", func(*fixture.Env) {}, nil},
		{"no INFO", func(z *fixture.Env) { changeACL(z, "-info") }, nil},
		{"no scripts", func(z *fixture.Env) { changeACL(z, "-eval", "-evalsha") }, []string{"acquire", "NOPERM"}},
		{"no keys", func(z *fixture.Env) { changeACL(z, "resetkeys", "~other:*") }, []string{"acquire"}},
		{"no SUBSCRIBE", func(z *fixture.Env) { changeACL(z, "-subscribe") }, []string{"subscribe", "NOPERM"}},
		{"no PUBLISH", func(z *fixture.Env) { changeACL(z, "-publish") }, []string{"publish"}},
		{"no channel", func(z *fixture.Env) { changeACL(z, "resetchannels", "&other:*") }, []string{"subscribe", "publish"}},
		{"no renewal", func(z *fixture.Env) { changeACL(z, "-hexists") }, []string{"renew"}},
		{"no force-unlock", func(z *fixture.Env) { changeACL(z, "-hlen") }, []string{"force-unlock"}},
		{"no leases", func(z *fixture.Env) { changeACL(z, "-pexpire") }, []string{"acquire"}},
		{"an eviction policy", func(z *fixture.Env) {
			z.Exec("CONFIG", "SET", "maxmemory", "100mb")
			z.Exec("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
		}, nil},
		{"a replica", func(z *fixture.Env) { z.Exec("REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.Start(z).Port)) },
			[]string{"replica"}},
		{"too little memory", func(z *fixture.Env) { z.Exec("CONFIG", "SET", "maxmemory", "100kb") }, []string{"OOM"}},
		{"an unresponsive server", func(z *fixture.Env) { z.Proxy.BlackHole(true) }, []string{"timeout"}},
	} {
		redistest.RunVirtual(t, row.name, func(t *testing.T) {
			z := fixture.New(t)
			c := newLockerClient(z)
			row.setup(z)
			ctx, cancel := context.WithTimeout(z.Ctx(), 4*time.Second)
			defer cancel()
			start := time.Now()
			err := c.Check(ctx)
			z.WantWithin(4*time.Second, "Check", start)
			if (err == nil) != (row.want == nil) {
				z.Fatalf("Check: got %v, want an error with the words %q", err, row.want)
			}
			for _, word := range row.want {
				if !strings.Contains(err.Error(), word) {
					z.Errorf("Check: got %q, want it to contain %q", err, word)
				}
			}
			wantNoKeys(z, "after Check", z.Server)
		})
	}
}

// fairLockCommands are the commands that a fair lock needs in addition to lockerRules.
var fairLockCommands = []string{"time", "llen", "lrange", "lindex", "lpos", "rpush", "lpop", "lrem", "zscore", "zadd", "zrem", "zrevrange"}

// Once a client has created a fair lock, Check also tests that type's commands, keys and
// channels. It leaves neither a lock nor a queue behind.
func TestCheckNamesEachMissingPermissionOfFairLocks(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := newLockerClient(z)
		z.WantError("Check without a fair lock, and without its permissions", c.Check(z.Ctx()), nil)
		c.FairLock("orders")
		wantFailure := func(scenario string, words ...string) {
			err := c.Check(z.Ctx())
			for _, word := range append([]string{"fair lock: "}, words...) {
				if err == nil || !strings.Contains(err.Error(), word) {
					z.Errorf("%s: got %v, want it to contain %q", scenario, err, word)
				}
			}
			wantNoKeys(z, scenario, z.Server)
		}
		wantFailure("without any of its permissions", "acquire")
		for _, command := range fairLockCommands {
			changeACL(z, "+"+command)
		}
		z.WantError("with all permissions", c.Check(z.Ctx()), nil)
		wantNoKeys(z, "with all permissions", z.Server)
		for _, command := range fairLockCommands {
			changeACL(z, "-"+command)
			wantFailure("without "+command, "NOPERM", "'"+command+"'") // 7.0 names the command only outside scripts
			changeACL(z, "+"+command)
		}
		changeACL(z, "resetkeys", "~holdfast-check-*")
		wantFailure("without its keys", "NOPERM")
		changeACL(z, "resetkeys", "~*", "resetchannels", "&redisson_lock__channel:{holdfast-check-????????-????-????-????-????????????}") // only the plain lock's channel
		wantFailure("without its channels", "publish", "subscribe")
		changeACL(z, "allchannels")
		z.WantError("with all permissions", c.Check(z.Ctx()), nil)
		wantNoKeys(z, "with all permissions", z.Server)
	})
}

// Once a client has created a rate limiter, Check fails without any one rule of the
// documented ACL. With all of them, it succeeds and leaves no keys behind.
func TestCheckReportsEachMissingPermissionOfRateLimiters(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		check := withClient(func(ctx context.Context, c *holdfast.Client) error {
			c.RateLimiter("payments", 1, time.Second)
			err := c.Check(ctx)
			var findings holdfast.Findings
			if err != nil && (!errors.As(err, &findings) || findings[0].Kind != holdfast.FindingRights || !strings.Contains(err.Error(), "ratelimiter: ")) {
				z.Errorf("Check: got %v, want a FindingRights for the rate limiter", err)
			}
			if err == nil {
				wantNoKeys(z, "after Check", z.Server)
			}
			return err
		})
		testAdditionalACL(t, fixture.ServerACL, fixture.RateLimiterACL, check, z.Server, dialServer(z.Server))
	})
}

func TestCheckOfFairLocksSucceedsOnAClusterAndLeavesNoKeys(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t, 2, 0)
	z := &fixture.Env{T: t}
	c := z.NewClient(cluster.Client(t))
	c.FairLock("orders")
	z.WantError("Check", c.Check(z.Ctx()), nil)
	for _, node := range cluster.Nodes {
		wantNoKeys(z, "after Check", node)
	}
}

// isFairLockSubscribe reports whether cmd subscribes to a fair lock's channel, whose name
// is that of the plain lock's channel followed by the owner.
func isFairLockSubscribe(cmd faultproxy.Command) bool {
	return cmd.Name == "SUBSCRIBE" && strings.Contains(cmd.Args[0], "}:")
}

// useFairLockWithoutLpop creates a fair lock on c, and grants all its commands except
// LPOP. Check then tries each command separately to find the missing one.
func useFairLockWithoutLpop(z *fixture.Env, c *holdfast.Client) {
	z.Helper()
	c.FairLock("orders")
	for _, command := range fairLockCommands {
		changeACL(z, "+"+command)
	}
	changeACL(z, "-lpop")
}

// The client is closed after Check has found a missing permission. The error reports
// both.
func TestCloseDuringCheckReturnsErrClosedWithTheFindings(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := newLockerClient(z)
		useFairLockWithoutLpop(z, c)
		closed := make(chan error, 1)
		z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if isFairLockSubscribe(cmd) {
				go func() { closed <- c.Close() }() // ends with the client
				return faultproxy.DropRequest
			}
			return faultproxy.Pass
		})
		err := c.Check(z.Ctx())
		z.WantError("Check", err, holdfast.ErrClosed)
		if err == nil || !strings.Contains(err.Error(), "NOPERM") {
			z.Errorf("Check: got %v, want it to contain NOPERM too", err)
		}
		z.WantError("Close", <-closed, nil)
	})
}

// The server becomes unresponsive while Check tries each command, and the read timeout is
// long. Check must return at its context's deadline, with the findings so far.
func TestCheckOfFairLocksReturnsAtItsDeadline(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		useFairLockWithoutLpop(z, newLockerClient(z))
		open := make(chan struct{})
		t.Cleanup(func() { close(open) })
		c := z.NewClient(z.Dial(z.Proxy.Addr(), func(o *redis.Options) {
			o.Username, o.Password, o.ReadTimeout = "locker", "secret", fixture.Timeout
		}))
		c.FairLock("orders")
		z.Proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
			if cmd.Name == "TIME" { // the first command that Check tries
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
			z.Errorf("Check: got %v, want the findings for the fair lock", err)
		}
		if z.Proxy.Seen()["TIME"] == 0 {
			t.Fatal("Check did not try the fair lock's commands")
		}
	})
}

// The context is canceled while Check tries each command, after it has created a queue.
// That key has no TTL, so it must be deleted despite the cancellation.
func TestACanceledCheckDeletesItsFairLockQueue(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		c := newLockerClient(z)
		useFairLockWithoutLpop(z, c)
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
			z.Error("Check: got no error, want one for the missing permission")
		}
		if ctx.Err() == nil {
			t.Fatal("Check did not try the fair lock's commands")
		}
		z.Server.AwaitCleanup(t, "*")
	})
}

// wantNoKeys fails the test if server has any key but its epoch marker.
func wantNoKeys(z *fixture.Env, when string, server *redistest.Server) {
	z.Helper()
	if keys := server.LockKeys(z, "*"); len(keys) > 0 {
		z.Errorf("%s: got keys %q, want none", when, keys)
	}
}

// From version 9.24, go-redis has its own table of commands.
func TestCheckWarnsIfAClientThatReadsFromReplicasMayNotSendCOMMAND(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "no sharded channels")
		z, node := &fixture.Env{T: t}, redistest.StartClusterNode(t)
		for _, rule := range []string{"+command", "-command"} {
			fixture.SetUser(t, []*redistest.Server{node}, append(fixture.CompleteACL(t), rule))
			rdb := dialReplicaReader(node)
			t.Cleanup(func() { _ = rdb.Close() })
			var log fixture.Log
			c := z.NewClient(rdb, withShopPrefix, holdfast.WithLogger(log.Logger()))
			takeRefusals(t, node)
			z.MustUnlock(z.MustLock(c.RLock("orders")))
			isRefused := takeRefusals(t, node)["command"] > 0
			z.WantError("Check", c.Check(z.Ctx()), nil)
			if warned := strings.Contains(log.Text(t), "COMMAND"); warned != isRefused {
				t.Errorf("with %s: got a warning: %v, want %v; the log is %s", rule, warned, isRefused, log.Text(t))
			}
		}
	})
}
