package waiting

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A dialFault is what happens to a new connection.
type dialFault func(context.Context) error

func refuseDial(context.Context) error { return errors.New("connection refused") }

func hangDial(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// A pooledClient has open connections in its pool, but gets no more while broken is set.
type pooledClient struct {
	*holdfast.Client
	broken      atomic.Bool
	latency     atomic.Int64 // added to each request through the pool
	failPings   atomic.Bool
	failedPings atomic.Int64
}

func newPooledClient(z *fixture.Env, fault dialFault, opts ...holdfast.Option) *pooledClient {
	c := &pooledClient{}
	rdb := z.Dial(z.Proxy.Addr(), func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if c.broken.Load() {
				return nil, fault(ctx)
			}
			return simnet.Dial(ctx, network, addr)
		}
	})
	for range 12 {
		conn := rdb.Conn()
		defer conn.Close()
		if err := conn.Ping(z.Ctx()).Err(); err != nil {
			z.Fatal(err)
		}
	}
	rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
		if cmds[0].Name() == "ping" && c.failPings.Load() {
			c.failedPings.Add(1)
			return errors.New("no route to host")
		}
		time.Sleep(time.Duration(c.latency.Load()))
		return send()
	}))
	c.Client = z.NewClient(rdb, opts...)
	c.broken.Store(true)
	return c
}

// forEachDialFault runs test with a client that cannot subscribe. test calls pause between
// the start of a wait and the event that ends it.
func forEachDialFault(t *testing.T, kind string, test func(z *fixture.Env, c *holdfast.Client, pause func())) {
	for name, fault := range map[string]dialFault{"slow": hangDial, "refused": refuseDial, "lost": refuseDial} {
		redistest.RunVirtual(t, kind+"/"+name, func(t *testing.T) {
			z := fixture.New(t)
			c := newPooledClient(z, fault)
			c.broken.Store(name != "lost")
			test(z, c.Client, func() {
				time.Sleep(330 * time.Millisecond)
				c.broken.Store(true)
				z.Exec("CLIENT", "KILL", "TYPE", "pubsub")
			})
		})
	}
}

// pollBound is how soon a young wait without a subscription notices a release.
const pollBound = 250 * time.Millisecond

func wantPolledTurn(z *fixture.Env, holder, waiter fixture.AcquireFunc, pause func()) {
	z.Helper()
	h := z.MustAcquire(holder)
	w := z.StartAcquire(waiter, holdfast.WithWait(2*time.Second))
	pause()
	z.MustUnlock(h)
	z.AcquiresWithin(pollBound, time.Now(), w)
}

func briefHold() { time.Sleep(330 * time.Millisecond) }

func TestAWaiterThatCannotSubscribeNoticesARelease(t *testing.T) {
	redistest.QuickRows(t, "plain/.*|observer.*|without.*")
	t.Parallel()
	kinds := maps.Clone(fixture.Acquirers)
	delete(kinds, "polling")
	for kind, open := range kinds {
		block := open
		if kind == "read" {
			block = kinds["write"]
		}
		forEachDialFault(t, kind, func(z *fixture.Env, c *holdfast.Client, pause func()) {
			wantPolledTurn(z, block(z.DirectClient()), open(c), pause)
		})
	}
	redistest.RunVirtual(t, "quorum", func(t *testing.T) {
		var z *fixture.Env
		var ours, theirs [3]*holdfast.Client
		for i := range ours {
			z = fixture.New(t)
			ours[i], theirs[i] = newPooledClient(z, hangDial).Client, z.Client
		}
		open := fixture.LockOfKind["red"]
		wantPolledTurn(z, open(theirs).Lock, open(ours).Lock, briefHold)
	})
	redistest.RunVirtual(t, "without permission for PING", func(t *testing.T) {
		z := fixture.New(t)
		c := newPooledClient(z, refuseDial)
		z.Exec("ACL", "SETUSER", "default", "-ping")
		wantPolledTurn(z, z.Other.Lock, c.RLock("orders").Lock, briefHold)
	})
	forEachDialFault(t, "latch", func(z *fixture.Env, c *holdfast.Client, pause func()) {
		latch := z.Client.CountDownLatch("ready")
		if _, err := latch.TrySetCount(z.Ctx(), 1); err != nil {
			z.Fatal(err)
		}
		done := make(chan error, 1)
		go func() { done <- c.CountDownLatch("ready").Wait(z.Context()) }()
		pause()
		start := time.Now()
		if err := errors.Join(latch.CountDown(z.Ctx()), <-done); err != nil {
			z.Fatal(err)
		}
		z.WantWithin(pollBound, "Wait", start)
	})
	forEachDialFault(t, "observer", func(z *fixture.Env, c *holdfast.Client, pause func()) {
		h := z.MustLock(z.Other)
		var released time.Time
		for _, err := range holdfast.Observe(z.Ctx(), c.RLock("orders")) {
			if err != nil {
				z.Fatal(err)
			} else if !released.IsZero() {
				break
			}
			pause()
			z.MustUnlock(h)
			released = time.Now()
		}
		z.WantWithin(pollBound, "Observe", released)
	})
}

// scriptsOnQueues returns how many attempts and checks of queued waiters Redis runs in d.
func scriptsOnQueues(z *fixture.Env, d time.Duration) int {
	before := z.CommandCount("time")
	time.Sleep(d)
	return z.CommandCount("time") - before
}

// refusalsDuring also counts the attempts of standbys that have no entry in a queue.
func refusalsDuring(z *fixture.Env, d time.Duration) int {
	refusals := func() int { return z.CommandCount("hdel") - z.CommandCount("eval") } // a witness has one too
	before := refusals()
	time.Sleep(d)
	return refusals() - before
}

func TestStandbysThatCannotSubscribeAddBoundedLoad(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := newPooledClient(z, refuseDial, fixture.WithoutClientInfo)
		z.WaitForJobs(c.Client, 500)
		time.Sleep(20 * time.Millisecond) // for their first attempts
		if got := refusalsDuring(z, 1050*time.Millisecond); got == 0 || got > 100 {
			z.Errorf("got %d attempts in a second, want 1 to 100", got)
		}
		wantPolledTurn(z, z.Other.Lock, c.RLock("orders").Lock, briefHold)

		c.latency.Store(int64(200 * time.Millisecond))
		if got := refusalsDuring(z, 3*time.Second); got > 40 {
			z.Errorf("slow server: got %d attempts in 3s, want at most 40", got)
		}
	})
}

func TestNewerWaitsDoNotStarveOneThatCannotSubscribe(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c, h := newPooledClient(z, refuseDial), z.MustLock(z.Other)
		w := z.StartAcquire(c.RLock("orders").Lock)
		time.Sleep(time.Millisecond)
		z.WaitForJobs(c.Client, 25)
		briefHold()
		z.MustUnlock(h)
		z.AcquiresWithin(time.Second, time.Now(), w)
	})
}

func TestALongWaitPollsEverySecondUntilItCanSubscribe(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := newPooledClient(z, refuseDial, fixture.WithoutClientInfo)
		z.WaitForJobs(c.Client, 1)
		time.Sleep(20 * time.Second)
		// Each of its two subscriptions may cause an attempt.
		if got := scriptsOnQueues(z, 10*time.Second); got < 9 || got > 24 {
			z.Errorf("got %d attempts in 10s, want 9 to 24", got)
		}
		c.broken.Store(false)
		time.Sleep(2 * time.Second)
		if got := scriptsOnQueues(z, 10*time.Second); got > 4 {
			z.Errorf("after subscribing: got %d attempts and checks in 10s, want at most 4", got)
		}
	})
}

func TestASlowConfirmationOnAWorkingConnectionCausesNoPolling(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := newPooledClient(z, refuseDial, fixture.WithoutClientInfo)
		c.broken.Store(false)
		z.WaitForJobs(c.Client, 1)
		z.MustLock(z.Other)
		briefHold()
		z.Proxy.OnNext("SUBSCRIBE", faultproxy.DelayReply(2*time.Second))
		z.StartAcquire(c.RLock("orders").Lock)
		if got := scriptsOnQueues(z, 1900*time.Millisecond); got > 0 {
			z.Errorf("got %d further attempts, want none", got)
		}
	})
}

func TestAClientThatCannotSubscribeRarelyPingsAFailingServer(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := newPooledClient(z, refuseDial, fixture.WithoutClientInfo)
		c.failPings.Store(true)
		z.WaitForJobs(c.Client, 1)
		time.Sleep(2700 * time.Millisecond)
		if got := c.failedPings.Load(); got != 1 {
			z.Errorf("got %d PINGs, want 1", got)
		}
		c.failPings.Store(false) // the reply to the next attempt ends the pause
		wantPolledTurn(z, z.Other.Lock, c.RLock("orders").Lock, briefHold)
	})
}

func TestAWaiterWithoutRetriesSleepsThroughABriefOutage(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		c := newPooledClient(z, refuseDial, fixture.WithoutClientInfo,
			holdfast.WithRetry(func() backoff.BackOff { return &backoff.StopBackOff{} }))
		c.broken.Store(false)
		h := z.MustLock(z.DirectClient().FairLock("orders"))
		w := z.StartAcquire(c.FairLock("orders").Lock)
		briefHold()
		c.broken.Store(true)
		z.Proxy.KillAll()
		time.Sleep(2 * time.Second)
		c.broken.Store(false)
		z.MustUnlock(h)
		z.AcquiresWithin(2*time.Second, time.Now(), w)
	})
}
