package waiting

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const pollingWarning = "holdfast: pub/sub is unavailable; polling instead"

func denySubscribe(z *fixture.Env) { z.Exec("ACL", "SETUSER", "default", "-subscribe") }

// withoutPubSub lists the ways in which pub/sub can be missing. Each returns the address
// at which it is.
var withoutPubSub = map[string]func(z *fixture.Env) string{
	"unknown command": func(z *fixture.Env) string {
		return redistest.ShardProxy{Servers: []*redistest.Server{z.Server}, Unknown: []string{"SUBSCRIBE"}}.Start(z)
	},
	"forbidden command": func(z *fixture.Env) string {
		denySubscribe(z)
		return z.Server.Addr()
	},
	"forbidden channels": func(z *fixture.Env) string {
		z.Exec("ACL", "SETUSER", "default", "resetchannels")
		return z.Server.Addr()
	},
	"closed by SUBSCRIBE": func(z *fixture.Env) string {
		z.Proxy.Random("SUBSCRIBE", faultproxy.Chance{P: 1, Decision: faultproxy.ResetBefore})
		return z.Proxy.Addr()
	},
}

// forEachLackOfPubSub runs test with a client that has no pub/sub.
func forEachLackOfPubSub(t *testing.T, kind string, test func(z *fixture.Env, c *holdfast.Client, log *fixture.Log)) {
	for name, remove := range withoutPubSub {
		redistest.RunVirtual(t, kind+"/"+name, func(t *testing.T) {
			z, log := fixture.New(t), new(fixture.Log)
			test(z, z.NewClient(z.Dial(remove(z)), holdfast.WithLogger(log.Logger())), log)
		})
	}
}

func TestWithoutPubSubAWaiterPolls(t *testing.T) {
	redistest.QuickRows(t, "plain/.*|.*/forbidden.command|quorum")
	t.Parallel()
	kinds := maps.Clone(fixture.Acquirers)
	delete(kinds, "polling")
	for kind, open := range kinds {
		block := open
		if kind == "read" {
			block = kinds["write"]
		}
		forEachLackOfPubSub(t, kind, func(z *fixture.Env, c *holdfast.Client, _ *fixture.Log) {
			wantPolledTurn(z, block(z.DirectClient()), open(c), briefHold)
		})
	}
	redistest.RunVirtual(t, "quorum", func(t *testing.T) {
		var z *fixture.Env
		var ours, theirs [3]*holdfast.Client
		for i := range ours {
			z = fixture.New(t)
			denySubscribe(z)
			ours[i], theirs[i] = z.DirectClient(), z.Client
		}
		open := fixture.LockOfKind["red"]
		wantPolledTurn(z, open(theirs).Lock, open(ours).Lock, briefHold)
	})
	forEachLackOfPubSub(t, "latch", func(z *fixture.Env, c *holdfast.Client, _ *fixture.Log) {
		latch := z.DirectClient().CountDownLatch("ready")
		if _, err := latch.TrySetCount(z.Ctx(), 1); err != nil {
			z.Fatal(err)
		}
		done := make(chan error, 1)
		go func() { done <- c.CountDownLatch("ready").Wait(z.Context()) }()
		briefHold()
		start := time.Now()
		if err := errors.Join(latch.CountDown(z.Ctx()), <-done); err != nil {
			z.Fatal(err)
		}
		z.WantWithin(pollBound, "Wait", start)
	})
}

// Three clients with three callers each need 0.7 s for their work. No call runs out of time.
func TestWithoutPubSubContendingCallersTakeTurns(t *testing.T) {
	redistest.QuickRows(t, "(fair|write)/forbidden.channels")
	t.Parallel()
	for kind, open := range fixture.ExclusiveLocks {
		if kind == "polling" {
			continue
		}
		for name, remove := range withoutPubSub {
			redistest.RunVirtual(t, kind+"/"+name, func(t *testing.T) {
				z := fixture.New(t)
				addr := remove(z)
				var inside fixture.OverlapCounter
				work := func(context.Context) error {
					inside.Enter()
					defer inside.Leave()
					time.Sleep(20 * time.Millisecond)
					return nil
				}
				var callers sync.WaitGroup
				for range 3 {
					l := open(z.NewClient(z.Dial(addr)), "orders")
					for range 3 {
						callers.Go(func() {
							for range 4 {
								z.WantError("Do", l.Do(z.Context(), work, holdfast.WithWait(5*time.Second)), nil)
							}
						})
					}
				}
				callers.Wait()
				if n := inside.Overlaps.Load(); n > 0 {
					t.Errorf("got %d overlaps, want none", n)
				}
			})
		}
	}
}

// A write lock has no local handoff, so each turn depends on a wake-up.
func TestWithoutPubSubAReleaseWakesTheClientsOwnWaiter(t *testing.T) {
	t.Parallel()
	forEachLackOfPubSub(t, "write", func(z *fixture.Env, c *holdfast.Client, _ *fixture.Log) {
		l := c.ReadWriteLock("orders").WriteLock()
		h := z.MustLock(l)
		w := z.StartAcquire(l.Lock)
		briefHold()
		z.MustUnlock(h)
		z.AcquiresWithin(10*time.Millisecond, time.Now(), w)
	})
}

// The client may use neither subscribe command, and later gets only one of them.
func TestWithoutPubSubAClusterWaiterSubscribesWithEitherCommand(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"subscribe", "ssubscribe"} {
		redistest.RunVirtual(t, command, func(t *testing.T) {
			redistest.NeedRedis(t, 7, 0, "no sharded channels")
			node := redistest.StartClusterNode(t)
			z := &fixture.Env{T: t, Server: node}
			z.Exec("ACL", "SETUSER", "default", "-subscribe", "-ssubscribe")
			holder, waiter := z.ConnectTo(node).RLock("orders"), z.ConnectTo(node).RLock("orders")
			wantPolledTurn(z, holder.Lock, waiter.Lock, briefHold)

			h := z.MustLock(holder)
			w := z.StartAcquire(waiter.Lock)
			z.Exec("ACL", "SETUSER", "default", "+"+command)
			time.Sleep(6 * time.Second)
			z.MustUnlock(h)
			z.AcquiresWithin(10*time.Millisecond, time.Now(), w)
		})
	}
}

// The client waits for 20 s and releases three times. It warns once that it polls, and at
// most once that it cannot publish.
func TestWithoutPubSubAClientWarnsOnce(t *testing.T) {
	t.Parallel()
	forEachLackOfPubSub(t, "plain", func(z *fixture.Env, c *holdfast.Client, log *fixture.Log) {
		for _, held := range []time.Duration{time.Second, 20 * time.Second, time.Second} {
			h := z.MustLock(z.Other)
			w := z.StartAcquire(c.RLock("orders").Lock)
			time.Sleep(held)
			z.MustUnlock(h)
			z.AcquiresWithin(time.Second+pollBound, time.Now(), w)
		}
		polls := len(log.Lines(z, pollingWarning))
		publishes := len(log.Lines(z, "holdfast: lock released, but notifying its waiters failed"))
		if text := log.Text(z); polls != 1 || publishes > 1 || strings.Count(text, `"WARN"`) != polls+publishes {
			z.Errorf("got the log\n%swant one warning about polling, and at most one about publishing", text)
		}
	})
}

// Once SUBSCRIBE is permitted, the waiter stops polling and a notification wakes it.
func TestWithoutPubSubAWaiterSubscribesAsSoonAsItCan(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		denySubscribe(z)
		h := z.MustLock(z.Other)
		w := z.StartAcquire(z.NewClient(z.Dial(z.Proxy.Addr()), fixture.WithoutClientInfo).RLock("orders").Lock)
		time.Sleep(10 * time.Second)
		z.Exec("ACL", "SETUSER", "default", "+subscribe")
		time.Sleep(3 * time.Second)
		before := z.Proxy.Seen()["EVALSHA"]
		time.Sleep(10 * time.Second)
		if got := z.Proxy.Seen()["EVALSHA"] - before; got > 5 {
			z.Errorf("got %d scripts in 10s, want at most 5", got)
		}
		z.MustUnlock(h)
		z.AcquiresWithin(10*time.Millisecond, time.Now(), w)
	})
}

// Each standby makes an attempt every 5 s in any case. Polling adds 100 a second for all of
// them, and retries add 50 subscriptions.
func TestWithoutPubSubStandbysAddBoundedLoad(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const standbys, seconds = 1000, 4
		denySubscribe(z)
		c := z.NewClient(z.Dial(z.Proxy.Addr()), fixture.WithoutClientInfo)
		z.WaitForJobs(c, standbys)
		time.Sleep(500 * time.Millisecond)
		before := z.Proxy.Seen()["SUBSCRIBE"]
		if got, limit := refusalsDuring(z, seconds*time.Second), (seconds+1)*100+standbys; got == 0 || got > limit {
			z.Errorf("got %d attempts in %ds, want 1 to %d", got, seconds, limit)
		}
		if got, limit := z.Proxy.Seen()["SUBSCRIBE"]-before, seconds*50+standbys/2; got > limit {
			z.Errorf("got %d SUBSCRIBEs in %ds, want at most %d", got, seconds, limit)
		}
		wantPolledTurn(z, z.Other.Lock, c.RLock("orders").Lock, briefHold)
	})
}

// twemproxy closes the connection on HELLO too, so the client never gets to subscribe.
func TestWithoutPubSubAWaiterPollsThroughTwemproxy(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	z, log := &fixture.Env{T: t}, new(fixture.Log)
	addr := redistest.StartTwemproxy(t, "{}", redistest.Start(t))
	connect := func(opts ...holdfast.Option) *holdfast.Client {
		rdb := redistest.NewTwemproxyClient(addr)
		t.Cleanup(func() { _ = rdb.Close() })
		return z.NewClient(rdb, opts...)
	}
	h := z.MustLock(connect().FairLock("orders"))
	w := z.StartAcquire(connect(holdfast.WithLogger(log.Logger())).FairLock("orders").Lock)
	redistest.Eventually(t, fixture.Timeout, "the waiter polls", func() bool { return len(log.Lines(t, pollingWarning)) > 0 })
	z.MustUnlock(h)
	z.AwaitAndUnlock(fixture.Timeout, w)
	if text := log.Text(t); strings.Count(text, "pub/sub") != 1 {
		t.Errorf("got the log\n%swant one warning about pub/sub", text)
	}
}
