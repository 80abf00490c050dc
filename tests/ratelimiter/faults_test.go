package ratelimiter

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Three clients make random calls, and cancel some of them, while commands and replies are
// dropped and commands are delayed past their duplicates. Replies are never delayed, so
// callers receive their grants at the server's times.
func TestNoIntervalExceedsTheRateWhileCommandsAreDroppedAndDuplicated(t *testing.T) {
	t.Parallel()
	for seed := range uint64(5) {
		redistest.RunVirtual(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			z, random := fixture.New(t), newRandom(seed)
			rate, interval := 1+random.intN(30), time.Duration(200+random.intN(800))*time.Millisecond
			load := newLoad(z)
			var proxies []*faultproxy.Proxy
			for range 3 {
				proxy := faultproxy.New(t, z.Server.Addr(), seed)
				proxy.Decide(random.fault)
				proxies = append(proxies, proxy)
				l := z.NewClient(z.Dial(proxy.Addr())).RateLimiter(name, rate, interval)
				load.run("", 6, func(ctx context.Context) int { return random.call(ctx, l, rate, interval) })
			}
			for faults := 0; faults < 50 || load.permits("", 0, time.Hour) < 10*rate; {
				if time.Sleep(interval); time.Since(load.began) > 10*time.Minute {
					t.Fatalf("got %d permits at a rate of %d and %d faults, want more", load.permits("", 0, time.Hour), rate, faults)
				}
				faults = len(proxies[0].Log()) + len(proxies[1].Log()) + len(proxies[2].Log())
			}
			load.stop()
			load.wantLimit(rate, interval)

			// The whole rate is available again, and no more. One grant stays in the log
			// throughout, because an empty log would repair the counter.
			l := z.Client.RateLimiter(name, rate+1, interval)
			z.WantError("SetRate", l.SetRate(z.Ctx(), rate+100, interval), nil)
			for range 2 * 6 * time.Second / interval {
				mustAcquire(z, l, 1)
				time.Sleep(interval/2 + slack)
			}
			wantAvailable(z, l, rate+99)
		})
	}
}

// A random is a seeded source of calls and faults that is safe for concurrent use.
type random struct {
	mu     sync.Mutex
	source *rand.Rand
}

func newRandom(seed uint64) *random { return &random{source: rand.New(rand.NewPCG(seed, 49))} }

func (r *random) intN(n int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.IntN(n)
}

func (r *random) duration(limit time.Duration) time.Duration {
	return time.Duration(r.intN(int(limit/time.Microsecond))) * time.Microsecond
}

func (r *random) fault(c faultproxy.Command) faultproxy.Decision {
	switch i := r.intN(25); {
	case c.Name != "EVALSHA":
	case i < len(fixture.LossModes):
		return fixture.LossModes[i].Decision
	case i == len(fixture.LossModes):
		open := make(chan struct{})
		time.AfterFunc(300*time.Millisecond+r.duration(time.Second), func() { close(open) })
		return faultproxy.GateRequest(open)
	}
	return faultproxy.Pass
}

func (r *random) call(ctx context.Context, l *holdfast.RateLimiter, rate int, interval time.Duration) int {
	time.Sleep(r.duration(interval / 4))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n := 1 + r.intN(1+r.intN(rate))
	var err error
	switch r.intN(4) {
	case 0:
		err = l.TryAcquire(ctx, n, 0)
	case 1:
		err = l.TryAcquire(ctx, n, r.duration(3*interval))
	case 2:
		defer time.AfterFunc(r.duration(interval), cancel).Stop()
		fallthrough
	default:
		err = l.Acquire(ctx, n)
	}
	if err != nil {
		return 0
	}
	return n
}

func TestALostCommandCostsNoPermit(t *testing.T) {
	fixture.ForEachLoss(t, func(z *fixture.Env, d faultproxy.Decision, _ bool) {
		l := z.Client.RateLimiter(name, 2, time.Hour)
		for left := 1; left >= 0; left-- {
			z.InjectFault(d)
			z.WantError("TryAcquire", l.TryAcquire(z.Ctx(), 1, 0), nil)
			wantAvailable(z, l, left)
		}
	})
}

func TestARetryFindsTheGrantOfAnAttemptThatTimedOut(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l := z.Client.RateLimiter(name, 1, time.Hour)
		z.InjectFaults("ratelimiter.acquire", faultproxy.DropReply)
		c := start(z.Context(), l, 1)
		time.Sleep(10 * time.Second)
		z.Proxy.Decide(nil)
		z.Await(2*time.Second, "the grant", c.done)
		z.WantError("Acquire", c.err, nil)
		wantRetryAfter(z, l.TryAcquire(z.Ctx(), 1, 0), time.Hour)
	})
}

// Redis would count the permit from before the second call, and return it too early.
func TestTheGrantOfACanceledCallIsNotGivenToALaterOne(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		l, began := z.Client.RateLimiter(name, 1, time.Second), time.Now()
		z.InjectFault(faultproxy.DelayReply(50 * time.Millisecond))
		ctx, cancel := context.WithCancel(z.Context())
		canceled := start(ctx, l, 1)
		later := start(z.Context(), l, 1)
		cancel()
		<-canceled.done
		fixture.WantOutcome(z, "Acquire", canceled.err, fixture.Outcome{Canceled: true})
		later.wantGrantAt(z, began, time.Second)
	})
}

func TestCallsDuringAnOutageEndInTimeAndWaitersContinue(t *testing.T) {
	for outage, set := range map[string]func(*fixture.Env, bool){
		"no replies": func(z *fixture.Env, on bool) { z.Proxy.BlackHole(on) },
		"refused connections": func(z *fixture.Env, on bool) {
			z.WantError("Refuse", z.Proxy.Refuse(on), nil)
			z.Proxy.KillAll()
		},
	} {
		t.Run(outage, func(t *testing.T) {
			fixture.InVirtualTime(t, func(z *fixture.Env) {
				l := z.Client.RateLimiter(name, 10, time.Hour)
				set(z, true)
				waiter := start(z.Context(), l, 1)
				for wait, limit := range map[time.Duration]time.Duration{0: 3 * time.Second, time.Second: 1100 * time.Millisecond} {
					began := time.Now()
					fixture.WantOutcome(z, "TryAcquire", l.TryAcquire(z.Ctx(), 1, wait), fixture.Outcome{Unavailable: true})
					z.WantWithin(limit, "TryAcquire", began)
				}
				ctx, cancel := context.WithTimeout(z.Context(), 20*time.Second)
				defer cancel()
				fixture.WantOutcome(z, "Acquire", l.Acquire(ctx, 1), fixture.Outcome{Unavailable: true, DeadlineExceeded: true})
				time.Sleep(5 * time.Second) // so that no request for the departed callers is in flight
				set(z, false)
				z.Await(5*time.Second, "the grant", waiter.done)
				z.WantError("Acquire", waiter.err, nil)
				wantAvailable(z, l, 9)
			})
		})
	}
}

func TestANewCallDoesNotWaitForTheBackoffOfAnEarlierOne(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		slow := holdfast.WithRetry(func() backoff.BackOff { return backoff.NewConstantBackOff(time.Minute) })
		l := z.DirectClient(slow).RateLimiter(name, 10, time.Hour)
		for _, cancels := range []bool{false, true} {
			z.Exec("CONFIG", "SET", "min-replicas-to-write", 1)
			ctx, cancel := context.WithCancel(z.Context())
			defer cancel()
			start(ctx, l, 1)
			time.Sleep(time.Second)
			z.Exec("CONFIG", "SET", "min-replicas-to-write", 0)
			wait, began := time.Duration(0), time.Now()
			if cancels {
				cancel()
				time.Sleep(time.Millisecond)
				wait = time.Second
			}
			z.WantError("TryAcquire", l.TryAcquire(z.Ctx(), 1, wait), nil)
			wantAbout(z, "duration of TryAcquire", time.Since(began), 0)
		}
	})
}

func TestWaitersFailIfARetryCannotHelp(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.MustLock(z.Lock)
		z.WantRefusal("Acquire on a lock's name", z.Client.RateLimiter(name, 1, time.Second).Acquire(z.Context(), 1), "WRONGTYPE")

		z.Exec("CONFIG", "SET", "min-replicas-to-write", 1)
		stops := holdfast.WithRetry(func() backoff.BackOff { return backoff.WithMaxRetries(fixture.ConstantBackoff(), 2) })
		err := z.DirectClient(stops).RateLimiter("other", 1, time.Second).Acquire(z.Context(), 1)
		fixture.WantOutcome(z, "Acquire with a policy that stops", err, fixture.Outcome{Unavailable: true})
	})
}
