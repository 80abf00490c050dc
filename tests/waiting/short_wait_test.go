package waiting

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

const (
	firstAttemptLimit = 200 * time.Millisecond
	longRoundTrip     = 10 * time.Millisecond
)

var withShortWait = holdfast.WithWait(longRoundTrip / 2)

func TestAShortWaitAllowsForTheFirstAttempt(t *testing.T) {
	forEachType(t, allTypes, func(z *fixture.Env, kind string) {
		// A new client acquires a free lock, and reenters it. With a fixed lease, a multi
		// lock also confirms its members.
		acquire := newProcess(z, longRoundTrip).open(kind)
		h := z.MustAcquire(acquire, withShortWait, holdfast.WithLease(time.Minute))
		if kind != "semaphore" && kind != "permits" {
			inner, err := acquire(h.Context(z.Ctx()), withShortWait)
			z.WantError("reentry", err, nil)
			z.MustUnlock(inner)
		}
		z.MustUnlock(h)
		time.Sleep(time.Second)

		// A busy lock takes the attempt and its cleanup, or the wait if that is longer.
		holder := occupy(z, kind)
		for _, wait := range []time.Duration{longRoundTrip / 2, 10 * longRoundTrip, longRoundTrip / 2} {
			w := z.StartAcquire(acquire, holdfast.WithWait(wait))
			wantFailure(z, w, holdfast.ErrNotAcquired, time.Now(), max(wait, longRoundTrip), wait+4*longRoundTrip)
			time.Sleep(10 * longRoundTrip)
		}

		// The client now remembers contention.
		z.MustUnlock(holder)
		z.MustUnlock(z.MustAcquire(acquire, withShortWait))
	})
}

func TestAShortWaitIsBoundedInAnOutage(t *testing.T) {
	forEachType(t, []string{"plain", "spread multi", "quorum"}, func(z *fixture.Env, kind string) {
		p := newProcess(z, 0)
		check := func(timeout, wait, want time.Duration, outcome fixture.Outcome) {
			z.Helper()
			ctx, cancel := context.WithTimeout(z.Ctx(), timeout)
			defer cancel()
			start := time.Now()
			_, err := p.open(kind)(ctx, holdfast.WithWait(wait))
			if fixture.WantOutcome(z, "Lock", err, outcome); time.Since(start) != want {
				z.Errorf("the call ended after %v, want %v", time.Since(start), want)
			}
		}
		const short = 50 * time.Millisecond
		p.down.Store(3)
		check(time.Hour, short, short, fixture.Outcome{Unavailable: true})
		p.down.Store(0)
		z.Proxy.BlackHole(true)
		defer z.Proxy.BlackHole(false)
		check(time.Hour, short, firstAttemptLimit, fixture.Outcome{Unavailable: true})
		check(2*short, short, 2*short, fixture.Outcome{Unavailable: true, DeadlineExceeded: true})
		check(time.Hour, 5*short, 5*short, fixture.Outcome{Unavailable: true})
	})
}

func TestAShortWaitThatExpiresDuringAConfirmationIsNoCancellation(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		acquire := newProcess(z, firstAttemptLimit*3/5).open("spread multi")
		z.MustUnlock(z.MustAcquire(acquire))
		_, err := acquire(z.Ctx(), withShortWait, holdfast.WithLease(time.Minute))
		fixture.WantOutcome(z, "Lock", err, fixture.Outcome{Unavailable: true})
	})
}

// For a queued call, the head's attempt takes the place of its own first one.
func TestAShortWaitInALocalQueueEndsWithTheFirstReply(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		acquire := newProcess(z, longRoundTrip).open("plain")
		z.MustUnlock(z.MustAcquire(acquire))
		z.MustLock(z.Other)
		start := time.Now()
		startCalls(z, 1, acquire)
		wantFailure(z, z.StartAcquire(acquire, withShortWait), holdfast.ErrNotAcquired, start, longRoundTrip, 2*longRoundTrip)
		wantFailure(z, z.StartAcquire(acquire, withShortWait), holdfast.ErrNotAcquired, time.Now(), longRoundTrip/2, longRoundTrip/2)
	})
}

func TestAShortWaitGetsAFreePermitOfARateLimiter(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		limiter := z.DistantClient(150*time.Millisecond).RateLimiter("api", 10, time.Second)
		z.WantError("Acquire", limiter.Acquire(z.Ctx(), 1), nil)
		time.Sleep(time.Second)
		z.WantError("TryAcquire", limiter.TryAcquire(z.Ctx(), 1, time.Millisecond), nil)
	})
}

// A new client has yet to test the Redis client's hooks, and to send HELLO. A wait that suffices
// for the acquires themselves must not fail because of that.
func TestTheFirstCallOfADistantClientGetsAFreeLock(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	type clients = [3]*holdfast.Client
	single := func(c clients) holdfast.Lock { return c[0].RLock("orders") }
	quorum := func(c clients) holdfast.Lock { return c[0].RedLock(c[0].RLock("a"), c[1].RLock("b"), c[2].RLock("c")) }
	nested := func(c clients) holdfast.Lock { return c[0].MultiLock(single(c), quorum(c)) }
	for name, row := range map[string]struct {
		open                     func(clients) holdfast.Lock
		roundTrip, connect, wait time.Duration
	}{
		"a short wait":                  {single, 150 * ms, 0, 100 * ms},
		"a longer wait":                 {single, 300 * ms, 0, 400 * ms},
		"a slow connection":             {single, 90 * ms, 360 * ms, 100 * ms},
		"a slower connection":           {single, 150 * ms, 750 * ms, 100 * ms},
		"a quorum lock":                 {quorum, 150 * ms, 0, 100 * ms},
		"a multi lock and a short wait": {nested, 40 * ms, 0, 100 * ms},
		"a multi lock":                  {nested, 150 * ms, 0, time.Second},
		"a very distant multi lock":     {nested, 300 * ms, 0, time.Second},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			z.MustUnlock(z.MustLock(z.Lock)) // loads the scripts
			var c clients
			for i := range c {
				rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) {
					o.ReadTimeout = 0
					o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
						time.Sleep(row.connect)
						return simnet.Dial(ctx, network, addr)
					}
				})
				z.WantError("PING", rdb.Ping(z.Ctx()).Err(), nil) // the application has connected
				rdb.AddHook(redistest.Around(func(send func() error, cmds ...redis.Cmder) error {
					if cmds[0].Name() == "hello" && row.connect > 0 {
						time.Sleep(ms) // so that HELLO is the command that finds no idle connection
					}
					return send()
				}))
				c[i] = z.NewClient(rdb)
			}
			z.Server.SetRoundTrip(row.roundTrip)
			releases := z.CommandCount("publish")
			h := z.MustLock(row.open(c), holdfast.WithWait(row.wait))
			if got := z.CommandCount("publish") - releases; got > 0 {
				t.Errorf("got %d releases before the call returned, want none", got)
			}
			z.MustUnlock(h)
		})
	}
}

// The check follows a cluster client's first acquire. An ACL without the marker refuses both in one
// call. The first of the two round trips does not count, unless it gets no reply.
func TestAFirstCallGetsTheTimeOfItsExtraRoundTrip(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(t *testing.T) (*fixture.Env, redis.UniversalClient){
		"cluster": func(t *testing.T) (*fixture.Env, redis.UniversalClient) {
			z := fixture.NewOn(t, redistest.StartClusterNode(t))
			return z, z.ClusterClientBehindProxy(func(o *redis.ClusterOptions) { o.ReadTimeout = -1 })
		},
		"ACL": func(t *testing.T) (*fixture.Env, redis.UniversalClient) {
			z := fixture.New(t)
			z.Exec("ACL", "SETUSER", "app", "on", ">secret", "&*", "+@all", "~orders*")
			return z, z.Dial(z.Server.Addr(), func(o *redis.Options) { o.Username, o.Password, o.ReadTimeout = "app", "secret", -1 })
		},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, rdb := connect(t)
			z.MustUnlock(z.MustLock(z.NewClient(rdb).RLock("orders"))) // connects, and loads the scripts
			time.Sleep(time.Second)
			z.Server.SetRoundTrip(150 * time.Millisecond)
			z.MustUnlock(z.MustLock(z.NewClient(rdb).RLock("orders"), holdfast.WithWait(100*time.Millisecond)))

			z.Server.SetRoundTrip(time.Second)
			start := time.Now()
			_, err := z.NewClient(rdb).RLock("orders").TryLock(z.Ctx(), 100*time.Millisecond, 0)
			z.WantError("TryLock", err, holdfast.ErrUnavailable)
			if got := time.Since(start); got > 2*backend.FirstAttemptLimit {
				t.Errorf("TryLock: got an error after %v, want no extra time", got)
			}
		})
	}
}
