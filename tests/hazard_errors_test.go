package tests

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// unknownWording is an error reply that no supported server sends.
const unknownWording = reply("ERR a message from a future version")

// An errorInjector is a hook that lets commands execute, and then replaces their replies
// with unknownWording.
type errorInjector struct {
	pattern string       // affects the commands that match this regular expression
	left    atomic.Int64 // how many more replies it replaces
}

func (e *errorInjector) inject(cmd redis.Cmder) error {
	matches, _ := regexp.MatchString(e.pattern, fmt.Sprint(cmd.Args()))
	if matches && cmd.Err() == nil && e.left.Add(-1) >= 0 {
		cmd.SetErr(unknownWording)
	}
	return cmd.Err()
}

func (*errorInjector) DialHook(next redis.DialHook) redis.DialHook { return next }

func (e *errorInjector) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		cmd.SetErr(next(ctx, cmd))
		return e.inject(cmd)
	}
}

func (e *errorInjector) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			_ = e.inject(cmd)
		}
		return err
	}
}

// injecting returns a client of server whose commands pass through injector.
func (z *hazard) injecting(server *redistest.Server, injector *errorInjector) *holdfast.Client {
	rdb := z.dial(server.Addr())
	rdb.AddHook(injector)
	return z.newClient(rdb)
}

func (z *hazard) wantUnrecognized(operation string, err error) {
	z.Helper()
	z.want(operation, err, holdfast.ErrUnavailable)
	z.want(operation, err, unknownWording)
}

func TestHazardUnrecognizedErrorOfAnAcquire(t *testing.T) {
	t.Parallel()
	for _, kind := range []locktest.Kind{rlocks, fairs, fencedLocks, writers, readers, multis, spread, reds} {
		redistest.RunVirtual(t, kind.Name, func(t *testing.T) {
			z, injector := &hazard{T: t}, &errorInjector{pattern: `acquire|rwlock\.(read|write)\b`}
			var failing, direct []*holdfast.Client
			for range max(kind.Servers, 1) {
				z.server = redistest.Start(t)
				failing, direct = append(failing, z.injecting(z.server, injector)), append(direct, z.direct())
			}
			names, competitor := []string{"orders", "stock"}, kind.New
			if kind.Other != nil {
				competitor = kind.Other
			}
			lock := kind.New(failing, names)
			wantRolledBack := func() {
				t.Helper()
				z.mustUnlock(z.mustLock(competitor(direct, names), holdfast.WithWait(time.Second)))
			}

			injector.left.Store(1 << 30)
			_, err := lock.TryLock(z.ctx(), 0, 0)
			z.wantUnrecognized("a single attempt", err)
			wantRolledBack()

			// The error may be permanent, so it ends a wait that has no deadline of its own.
			start := time.Now()
			_, err = lock.Lock(z.ctx())
			z.wantUnrecognized("a wait", err)
			if took := time.Since(start); took < 10*time.Second || took > 15*time.Second {
				t.Errorf("got the error after %v, want it after 10 to 15 s", took)
			}
			wantRolledBack()

			injector.left.Store(5)
			z.mustUnlock(z.mustLock(lock))
			wantRolledBack()
		})
	}
}

func TestHazardUnrecognizedErrorOfOtherOperations(t *testing.T) {
	t.Parallel()
	run := func(name, pattern string, test func(z *hazard, c *holdfast.Client, left *atomic.Int64)) {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, injector := &hazard{T: t, server: redistest.Start(t)}, &errorInjector{pattern: pattern}
			test(z, z.injecting(z.server, injector), &injector.left)
		})
	}
	run("Unlock is retried and reports no loss", ".release", func(z *hazard, c *holdfast.Client, left *atomic.Int64) {
		h := z.mustLock(c.RLock("orders"))
		left.Store(1)
		z.mustUnlock(h)
	})
	run("ForceUnlock is not repeated", ".force", func(z *hazard, c *holdfast.Client, left *atomic.Int64) {
		left.Store(1)
		_, err := c.RLock("orders").ForceUnlock(z.ctx())
		z.wantUnrecognized("ForceUnlock", err)
	})
	run("permits are returned", ".acquire", func(z *hazard, c *holdfast.Client, left *atomic.Int64) {
		s := c.Semaphore("orders", holdfast.WithInitialPermits(1))
		left.Store(1)
		_, err := s.TryAcquire(z.ctx(), 1, 0, 0)
		z.wantUnrecognized("TryAcquire", err)
		_, err = s.TryAcquire(z.ctx(), 1, time.Second, 0)
		z.want("the next TryAcquire", err, nil)
	})
	run("RESTORE is rolled back", "restore orders", func(z *hazard, c *holdfast.Client, left *atomic.Int64) {
		redistest.NeedRedis(z, 7, 0, "RESTORE is not used")
		z.startRestoring(c, "warm-up")
		left.Store(1)
		_, err := c.RLock("orders").TryLock(z.ctx(), 0, 0)
		z.wantUnrecognized("TryLock", err)
		z.freeWithin(slack)
	})
}

// With cluster-allow-reads-when-down, a script starts during an outage and fails at its
// first write, with a message other than CLUSTERDOWN.
func TestHazardClusterIsDownButReadable(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &hazard{T: t, server: redistest.StartClusterNode(t)}
		z.redis("CONFIG", "SET", "cluster-allow-reads-when-down", "yes")
		c := z.direct()
		held := z.mustLock(c.RLock("held"))
		setState := func(command, state string) {
			z.redis("CLUSTER", command, keys.Slot("unused"))
			redistest.AwaitServer(t, "the cluster's state is "+state, func() bool {
				time.Sleep(250 * time.Millisecond) // a master waits some seconds before it rejoins
				return strings.Contains(z.server.Do(z.ctx(), "CLUSTER", "INFO").String(), "cluster_state:"+state)
			})
		}
		setState("DELSLOTS", "fail")
		_, err := c.RLock("orders").TryLock(z.ctx(), 0, 0)
		z.want("TryLock", err, holdfast.ErrUnavailable)
		var waiters []*waiter
		for _, lock := range []holdfast.Lock{
			c.RLock("orders"), c.FairLock("fair"), c.FencedLock("fenced"),
			c.ReadWriteLock("read").ReadLock(), c.ReadWriteLock("write").WriteLock(),
		} {
			waiters = append(waiters, wait(t.Context(), lock))
		}
		time.Sleep(15 * time.Second) // longer than an unrecognized error is retried
		setState("ADDSLOTS", "ok")
		for _, w := range waiters {
			z.gets(5*time.Second, w)
		}
		if err := errors.Join(held.Err(), held.Unlock(z.ctx())); err != nil {
			t.Errorf("the lock that was held throughout: got %v, want nil", err)
		}
	})
}
