package replication

import (
	"context"
	"encoding"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A sendLog records the single commands and pipelines for the lock "orders", and the witnesses.
type sendLog struct {
	mu    sync.Mutex
	kinds []string
}

func logSends(rdb redis.UniversalClient) *sendLog {
	l := new(sendLog)
	record := func(kind string, cmds ...redis.Cmder) {
		text := fmt.Sprint(cmds)
		if strings.Contains(text, "orders") || strings.Contains(text, "token=") {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.kinds = append(l.kinds, kind)
		}
	}
	rdb.AddHook(redistest.Hook{
		Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
			record("command", cmd)
			return next(ctx, cmd)
		},
		Pipeline: func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
			record("pipeline", cmds...)
			return next(ctx, cmds)
		},
	})
	return l
}

// take returns the kinds of the sends since its last call.
func (l *sendLog) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	kinds := l.kinds
	l.kinds = nil
	return kinds
}

// A circuit breaker in one of the two hooks must not let an acquire through and stop its release.
func TestAReleasePassesThroughTheSameKindOfHookAsItsAcquire(t *testing.T) {
	t.Parallel()
	wantKind := func(z *fixture.Env, sends *sendLog, acquire fixture.AcquireFunc, want string) {
		z.Helper()
		z.MustUnlock(z.MustAcquire(acquire))
		time.Sleep(50 * time.Millisecond)
		sends.take()
		z.MustUnlock(z.MustAcquire(acquire))
		if got := sends.take(); !slices.Equal(got, []string{want, want}) {
			z.Errorf("got the sends %q, want a %s each for the acquire and the release", got, want)
		}
	}
	for name, open := range fixture.Acquirers {
		if strings.Contains(name, "multi") { // whose members have a call each
			continue
		}
		redistest.RunVirtual(t, "server/"+name, func(t *testing.T) {
			z := fixture.New(t)
			rdb := z.Dial(z.Server.Addr())
			wantKind(z, logSends(rdb), open(z.NewClient(rdb)), "command")
		})
		redistest.RunVirtual(t, "cluster/"+name, func(t *testing.T) {
			z := fixture.NewOn(t, redistest.StartClusterNode(t))
			rdb := z.ClusterClientBehindProxy()
			wantKind(z, logSends(rdb), open(z.NewClient(rdb)), "pipeline")
		})
	}
	redistest.RunVirtual(t, "RESTORE", func(t *testing.T) {
		redistest.NeedRedis(t, 7, 0, "RESTORE of a lock")
		z := fixture.New(t)
		rdb := z.Dial(z.Server.Addr())
		sends, client := logSends(rdb), z.NewClient(rdb)
		z.StartRestoring(client, "warm")
		wantKind(z, sends, client.RLock("orders").Lock, "pipeline")
		wantKind(z, sends, client.FairLock("orders").Lock, "command")
	})
}

func TestAFirstLockOnAClusterTakesTwoRoundTrips(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const roundTrip = 50 * time.Millisecond
		z := fixture.NewOn(t, redistest.StartClusterNode(t))
		useServer(z, z.NewClient(z.ClusterClientBehindProxy())) // loads the script
		rdb := z.ClusterClientBehindProxy()
		z.WantError("PING", rdb.Ping(z.Ctx()).Err(), nil)
		client := z.NewClient(rdb)
		z.Server.SetRoundTrip(roundTrip)
		start, before := time.Now(), z.Proxy.Seen()
		z.MustLock(client.RLock("orders"))
		if trips := time.Since(start) / roundTrip; trips != 2 {
			t.Errorf("got %d round trips and the commands %v after %v, want 2", trips, z.Proxy.Seen(), before)
		}
	})
}

// The check has to identify the server, because a new connection may lead to another one.
func TestANewConnectionCostsTheCheckNoRoundTrip(t *testing.T) {
	t.Parallel()
	for _, restores := range []bool{false, true} {
		redistest.RunVirtual(t, fmt.Sprint("after a streak of free locks: ", restores), func(t *testing.T) {
			z := fixture.New(t)
			z.Server.SetRoundTrip(20 * time.Millisecond)
			rdb := z.Dial(z.Server.Addr())
			sends, client := logSends(rdb), z.NewClient(rdb)
			var growsPool atomic.Bool
			rdb.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
				if growsPool.Swap(false) {
					for range rdb.PoolStats().TotalConns {
						conn := rdb.Conn()
						defer conn.Close()
						z.WantError("PING", conn.Ping(z.Ctx()).Err(), nil)
					}
				}
				return send()
			}))
			if restores {
				z.StartRestoring(client, "warm")
				time.Sleep(time.Second)
			}
			useServer(z, useServer(z, client))
			sends.take()
			growsPool.Store(true)
			z.MustLock(client.RLock("orders"))
			if got := sends.take(); !slices.Equal(got, []string{"command"}) {
				t.Errorf("got the sends %q, want one command", got)
			}
		})
	}
}

func TestALockAcquiredWithRestoreMeetsTheGracePeriod(t *testing.T) {
	t.Parallel()
	for loss, prepare := range losses {
		redistest.RunVirtual(t, loss, func(t *testing.T) {
			s := newSwitchoverWith(t)
			holder, rival := useServer(s.Env, s.newProcess()), s.newProcess()
			s.StartRestoring(rival, "warm")
			lose := prepare(s)
			first := s.MustLock(holder.RLock("orders"))
			useServer(s.Env, useServer(s.Env, rival))
			lose()
			wantGrace(s.Env, first, rival.RLock("orders").Lock)
		})
	}
}

// A server with all slots of a cluster refuses the lock and the marker in one call.
func TestAPlainClientOfAClusterNodeHasTheGracePeriod(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewOn(t, redistest.StartClusterNode(t))
		holder, rival := useServer(z, z.DirectClient()), useServer(z, z.DirectClient())
		first := z.MustLock(holder.RLock("orders"))
		z.Exec("FLUSHALL")
		wantGrace(z, first, rival.RLock("orders").Lock)
	})
}

// go-redis would sleep for an hour before it redirected a pipeline.
func TestARedirectCostsNoBackoff(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	to, from := firstMarkerAndOtherNode(z)
	name := nameOn(z, from)
	var pipelines, inFlight atomic.Int64
	rdb := z.Nodes.Client(t, func(o *redis.ClusterOptions) { o.MinRetryBackoff, o.MaxRetryBackoff = time.Hour, time.Hour })
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		if len(cmds) > 1 && strings.Contains(cmds[0].String(), name) {
			pipelines.Add(1)
		}
		inFlight.Add(1)
		defer inFlight.Add(-1)
		return send()
	}))
	lock := z.NewClient(rdb).RLock(name)
	redistest.Eventually(t, fixture.Timeout, "an acquire is a pipeline", func() bool {
		z.MustUnlock(z.MustLock(lock))
		return pipelines.Load() > 0
	})
	z.WantError("BeginMove", z.Nodes.BeginMove(z.Ctx(), keys.Slot(name), from, to), nil)
	pipelines.Store(0)
	for range 10 {
		z.MustUnlock(z.MustLock(lock, holdfast.WithWait(fixture.Timeout)))
	}
	// A slow machine may send duplicates.
	if got := pipelines.Load(); got == 0 || got >= 10 {
		t.Errorf("got %d pipelines, want only the first acquire to be one", got)
	}
	redistest.Eventually(t, fixture.Timeout, "no pipeline waits for its backoff", func() bool { return inFlight.Load() == 0 })
}

// A shard's host name moves to the new master. The old one keeps more connections than go-redis
// tries for one command, and redirects each to its own address.
func TestACallSurvivesAnAddressThatMovesToTheNewMaster(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewOn(t, redistest.StartClusterNode(t))
		var moved atomic.Int64
		rdb := z.ClusterClientBehindProxy(func(o *redis.ClusterOptions) {
			dial := o.Dialer
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := dial(ctx, network, addr)
				return &formerMasterConn{Conn: conn, addr: addr, dialed: moved.Load(), moves: &moved}, err
			}
		})
		client := useServer(z, z.NewClient(rdb))
		var pool sync.WaitGroup
		for range 10 {
			pool.Go(func() { rdb.Get(z.Ctx(), "cached") })
		}
		if pool.Wait(); rdb.PoolStats().TotalConns < 10 {
			t.Fatalf("got %d connections, want 10", rdb.PoolStats().TotalConns)
		}
		moved.Add(1)
		z.MustUnlock(z.MustLock(client.RLock("orders"), fixture.SingleAttempt))
	})
}

// A formerMasterConn replies to each script with a redirect once its address has moved.
type formerMasterConn struct {
	net.Conn
	addr    string
	dialed  int64
	moves   *atomic.Int64
	replies string
}

func (c *formerMasterConn) Write(p []byte) (int, error) {
	commands := strings.Count(string(p), "\r\nevalsha\r\n") + strings.Count(string(p), "\r\nhget\r\n")
	if c.moves.Load() == c.dialed || commands == 0 {
		return c.Conn.Write(p)
	}
	c.replies += strings.Repeat("-MOVED 1 "+c.addr+"\r\n", commands)
	return len(p), nil
}

func (c *formerMasterConn) Read(p []byte) (int, error) {
	if c.replies == "" {
		return c.Conn.Read(p)
	}
	n := copy(p, c.replies)
	c.replies = c.replies[n:]
	return n, nil
}

// countVerifications returns a client, and the number of its renewals and verifications.
func countVerifications(s *switchover) (*holdfast.Client, *atomic.Int64) {
	var count atomic.Int64
	rdb := s.Dial(s.Proxy.Addr())
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		count.Add(int64(strings.Count(fmt.Sprint(cmds), "rlock.renew")))
		return send()
	}))
	return s.NewClient(rdb), &count
}

// Every grant was checked, so a server with the same epoch still has all of them.
func TestAFirstProbeVerifiesNothing(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		client, verifications := countVerifications(s)
		s.LockAll(client, fixture.NumberedNames("job:%d", 20))
		time.Sleep(5 * time.Second)
		if got := verifications.Load(); got != 0 {
			t.Errorf("got %d verifications, want none", got)
		}
	})
}

// No connection breaks in a flush, so only the first probe can notice it.
func TestAFirstProbeAfterAFailoverVerifiesTheHolds(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Lock)
		z.Exec("FLUSHALL")
		z.Await(2*time.Second, "the hold is lost", h.Done())
	})
}

func TestTheErrorAfterAFlushNamesTheOptionForTests(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.MustLock(z.Client.RLock("leader"))
		z.Exec("FLUSHALL")
		ctx, cancel := context.WithTimeout(z.Ctx(), time.Second)
		defer cancel()
		_, err := z.Lock.Lock(ctx)
		z.WantRefusal("Lock", err, "WithFailoverGrace(0)")
	})
}

// Each of these accepts the lock and the marker, but not in one script call.
func TestLocksAreProtectedWhereTheCheckCannotShareTheirCall(t *testing.T) {
	t.Parallel()
	// refusing imitates a proxy, whose error follows the write.
	refusing := func(err error) redistest.Hook {
		return redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
			args := cmds[0].Args()
			if fmt.Sprint(args[len(args)-1]) != "rlock.acquire" || !slices.Contains(args, fixture.EpochKey) {
				return send()
			}
			_, _ = args[len(args)-1].(encoding.BinaryMarshaler).MarshalBinary()
			cmds[0].SetErr(err)
			return err
		})
	}
	for name, c := range map[string]struct {
		rules []any
		hook  redistest.Hook
	}{
		"an ACL selector":     {rules: []any{"~app:*", "(~" + fixture.EpochKey + " +@all)"}},
		"a known refusal":     {hook: refusing(fixture.ErrorReply("ERR Cross-slot queries are not supported"))},
		"an unknown error":    {hook: refusing(fixture.UnknownError)},
		"a closed connection": {hook: refusing(io.EOF)},
		"a hook that prefixes only the first key": {hook: fixture.CommandHook(func(_ context.Context, cmd redis.Cmder) error {
			if args := cmd.Args(); strings.HasPrefix(cmd.Name(), "eval") {
				args[3] = fmt.Sprint("p:", args[3])
			}
			return nil
		})},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			if c.rules == nil {
				c.rules = []any{"~*"}
			} else {
				redistest.NeedRedis(t, 7, 0, "ACL selectors")
			}
			z.Exec(append([]any{"ACL", "SETUSER", "app", "on", ">secret", "&*", "+@all"}, c.rules...)...)
			connect := func() holdfast.Lock {
				rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "app", "secret" })
				rdb.AddHook(c.hook)
				lock := z.NewClient(rdb).RLock("app:orders")
				for range 2 {
					z.MustUnlock(z.MustLock(lock, fixture.SingleAttempt))
				}
				return lock
			}
			holder, rival := connect(), connect()
			first := z.MustLock(holder)
			z.Exec("FLUSHALL")
			wantGrace(z, first, rival.Lock)
		})
	}
}

func TestALockWorksWithAHookThatRefusesTheMarker(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		rdb := z.Dial(z.Server.Addr())
		rdb.AddHook(redistest.Hook{Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
			if slices.Contains(cmd.Args(), fixture.EpochKey) {
				return errors.New("a key of another tenant")
			}
			return next(ctx, cmd)
		}})
		lock := z.NewClient(rdb).RLock("orders")
		for range 3 {
			z.MustUnlock(z.MustLock(lock, fixture.SingleAttempt))
		}
	})
}

func TestALockWorksWithARestrictedACLAndAHookThatCopiesCommands(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("ACL", "SETUSER", "app", "on", ">secret", "&*", "+@all", "~orders*")
		rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password = "app", "secret" })
		rdb.AddHook(redistest.Hook{Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
			script, isScript := cmd.(interface{ SetVal(any) })
			if !isScript || !strings.HasPrefix(cmd.Name(), "eval") {
				return next(ctx, cmd)
			}
			args := slices.Clone(cmd.Args())
			for i, arg := range args {
				args[i] = fmt.Sprint(arg)
			}
			copied := redis.NewCmd(ctx, args...)
			err := next(ctx, copied)
			script.SetVal(copied.Val())
			return err
		}})
		z.MustUnlock(z.MustLock(z.NewClient(rdb).RLock("orders"), fixture.SingleAttempt))
	})
}

func TestABreakerForPipelinesStrandsNoHeldLock(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.NewOn(t, redistest.StartClusterNode(t))
		var open atomic.Bool
		rdb := z.ClusterClientBehindProxy()
		rdb.AddHook(redistest.Hook{Pipeline: func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
			if open.Load() {
				return errors.New("the breaker is open")
			}
			return next(ctx, cmds)
		}})
		client := useServer(z, z.NewClient(rdb))
		time.Sleep(time.Second)
		h := z.MustLock(client.RLock("orders"))
		open.Store(true)
		time.Sleep(time.Minute)
		z.MustUnlock(h)
		z.WantNoKeys("orders")
	})
}
