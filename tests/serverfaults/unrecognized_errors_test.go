package serverfaults

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

// clientWithInjector returns a client of server whose commands pass through injector.
func clientWithInjector(z *fixture.Env, server *redistest.Server, injector *fixture.ErrorInjector) *holdfast.Client {
	rdb := z.Dial(server.Addr())
	rdb.AddHook(injector.Hook())
	return z.NewClient(rdb)
}

// wantUnrecognized fails the test unless err matches both ErrUnavailable and the injected
// error reply.
func wantUnrecognized(z *fixture.Env, operation string, err error) {
	z.Helper()
	z.WantError(operation, err, holdfast.ErrUnavailable)
	z.WantError(operation, err, fixture.UnknownError)
}

// Redis executes an acquire, but its reply is an error that the client does not know. The
// client rolls the acquire back. A single attempt fails with that error and
// ErrUnavailable. A waiting call does so after retrying for 10 to 15 s, and succeeds if
// the error stops earlier.
func TestAnAcquireWithAnUnrecognizedErrorIsRolledBackAndRetried(t *testing.T) {
	t.Parallel()
	for _, kind := range []locktest.Kind{fixture.PlainKind, fixture.FairKind, fixture.FencedKind, fixture.WriteKind, fixture.ReadKind, fixture.MultiKind, fixture.TwoServerMultiKind, fixture.QuorumKind} {
		redistest.RunVirtual(t, kind.Name, func(t *testing.T) {
			z, injector := &fixture.Env{T: t}, &fixture.ErrorInjector{Pattern: `acquire|rwlock\.(read|write)\b`}
			var failing, direct []*holdfast.Client
			for range max(kind.Servers, 1) {
				z.Server = redistest.Start(t)
				failing, direct = append(failing, clientWithInjector(z, z.Server, injector)), append(direct, z.DirectClient())
			}
			names, competitor := []string{"orders", "stock"}, kind.New
			if kind.NewConflicting != nil {
				competitor = kind.NewConflicting
			}
			lock := kind.New(failing, names)
			wantRolledBack := func() {
				t.Helper()
				z.MustUnlock(z.MustLock(competitor(direct, names), holdfast.WithWait(time.Second)))
			}

			injector.Left.Store(1 << 30)
			_, err := lock.TryLock(z.Ctx(), 0, 0)
			wantUnrecognized(z, "a single attempt", err)
			wantRolledBack()

			// The error may be permanent, so it also ends a wait without a deadline.
			start := time.Now()
			_, err = lock.Lock(z.Ctx())
			wantUnrecognized(z, "a wait", err)
			if took := time.Since(start); took < 10*time.Second || took > 15*time.Second {
				t.Errorf("got the error after %v, want it after 10 to 15 s", took)
			}
			wantRolledBack()

			injector.Left.Store(5)
			z.MustUnlock(z.MustLock(lock))
			wantRolledBack()
		})
	}
}

// A command is executed, but its reply is an error that the client does not know. As
// without a reply, Unlock is retried and succeeds, ForceUnlock fails instead of being
// repeated, and an acquire of permits or by RESTORE fails and is rolled back.
func TestAnUnrecognizedErrorIsHandledLikeALostReply(t *testing.T) {
	t.Parallel()
	run := func(name, pattern string, test func(z *fixture.Env, c *holdfast.Client, left *atomic.Int64)) {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, injector := &fixture.Env{T: t, Server: redistest.Start(t)}, &fixture.ErrorInjector{Pattern: pattern}
			test(z, clientWithInjector(z, z.Server, injector), &injector.Left)
		})
	}
	run("Unlock is retried and reports no loss", ".release", func(z *fixture.Env, c *holdfast.Client, left *atomic.Int64) {
		h := z.MustLock(c.RLock("orders"))
		left.Store(1)
		z.MustUnlock(h)
	})
	run("ForceUnlock is not repeated", ".force", func(z *fixture.Env, c *holdfast.Client, left *atomic.Int64) {
		left.Store(1)
		_, err := c.RLock("orders").ForceUnlock(z.Ctx())
		wantUnrecognized(z, "ForceUnlock", err)
	})
	run("permits are returned", ".acquire", func(z *fixture.Env, c *holdfast.Client, left *atomic.Int64) {
		s := c.Semaphore("orders", holdfast.WithInitialPermits(1))
		left.Store(1)
		_, err := s.TryAcquire(z.Ctx(), 1, 0, 0)
		wantUnrecognized(z, "TryAcquire", err)
		_, err = s.TryAcquire(z.Ctx(), 1, time.Second, 0)
		z.WantError("the next TryAcquire", err, nil)
	})
	run("RESTORE is rolled back", "restore orders", func(z *fixture.Env, c *holdfast.Client, left *atomic.Int64) {
		redistest.NeedRedis(z, 7, 0, "RESTORE is not used")
		z.StartRestoring(c, "warm-up")
		left.Store(1)
		_, err := c.RLock("orders").TryLock(z.Ctx(), 0, 0)
		wantUnrecognized(z, "TryLock", err)
		z.AwaitFree(fixture.Slack)
	})
}

// With cluster-allow-reads-when-down, a script starts during an outage and fails at its
// first write, with a message other than CLUSTERDOWN. The client must recognize it as
// temporary: a single attempt returns ErrUnavailable, and waiters and holds survive an
// outage of 15 s.
func TestWaitersOutlastAClusterThatIsDownButReadable(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := &fixture.Env{T: t, Server: redistest.StartClusterNode(t)}
		z.Exec("CONFIG", "SET", "cluster-allow-reads-when-down", "yes")
		c := z.DirectClient()
		held := z.MustLock(c.RLock("held"))
		setState := func(command, state string) {
			z.Exec("CLUSTER", command, keys.Slot("unused"))
			redistest.AwaitServer(t, "the cluster's state is "+state, func() bool {
				time.Sleep(250 * time.Millisecond) // a master waits some seconds before it rejoins
				return strings.Contains(z.Server.Do(z.Ctx(), "CLUSTER", "INFO").String(), "cluster_state:"+state)
			})
		}
		setState("DELSLOTS", "fail")
		_, err := c.RLock("orders").TryLock(z.Ctx(), 0, 0)
		z.WantError("TryLock", err, holdfast.ErrUnavailable)
		var waiters []*fixture.Waiter
		for _, lock := range []holdfast.Lock{
			c.RLock("orders"), c.FairLock("fair"), c.FencedLock("fenced"),
			c.ReadWriteLock("read").ReadLock(), c.ReadWriteLock("write").WriteLock(),
		} {
			waiters = append(waiters, fixture.StartWaiter(t.Context(), lock))
		}
		time.Sleep(15 * time.Second) // longer than an unrecognized error is retried
		setState("ADDSLOTS", "ok")
		for _, w := range waiters {
			z.AwaitAndUnlock(5*time.Second, w)
		}
		if err := errors.Join(held.Err(), held.Unlock(z.Ctx())); err != nil {
			t.Errorf("the lock that was held throughout: got %v, want nil", err)
		}
	})
}
