package observe

import (
	"context"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tests/locktest"
)

func TestAnUnannouncedChangeIsSeenWithinFiveSeconds(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		o := observe(z, open(z.Client, ""), nil, "")
		o.Want(period, z.MustLock(open(z.DirectClient(), "")), "")
		z.Exec("DEL", "orders")
		o.Want(period, nil, "")
	})
}

func TestAForceUnlockIsSeenPromptly(t *testing.T) {
	forEachKind(t, func(z *fixture.Env, open opener) {
		l := open(z.DirectClient(), "value")
		h := z.MustLock(l)
		o := observe(z, open(z.Client, ""), h, "value")
		_, err := holdfast.ForceUnlockOwner(z.Ctx(), l, h.Owner())
		z.WantError("ForceUnlockOwner", err, nil)
		z.WantNoKeys("orders*")
		o.Want(promptly, nil, "")
	})
}

// The first observer has not noticed the acquire yet. A caller that waits for the lock to
// become free must not be given that outdated state.
func TestANewObserverStartsWithTheCurrentState(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		first := observe(z, z.Lock, nil, "")
		h := z.MustLock(z.Other)
		observe(z, z.Lock, h, "")
		first.Want(promptly, h, "")
		observe(z, z.Lock, h, "") // although its read finds no change
	})
}

// A reply is delayed, and meanwhile the lock changes hands and another observer joins.
func TestAChangeDuringAReadCausesAnotherRead(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const delay = 20 * time.Millisecond
		other := z.DirectClient()
		o := observe(z, z.Lock, nil, "")
		z.InjectFault(faultproxy.DelayReply(delay))
		first := z.MustLock(openPlain(other, "first"))
		time.Sleep(delay / 2)
		z.MustUnlock(first)
		o.Want(delay, first, "first")
		o.Want(promptly, nil, "")

		z.InjectFaults("value.read", faultproxy.DelayReply(delay))
		z.Exec("PUBLISH", "redisson_lock__channel:{orders}", "0")
		time.Sleep(delay / 2)
		second := z.MustLock(z.Other)
		locktest.Observe(z.T, z.Lock).Want(2*delay, second, "")
	})
}

func TestAnObserverSeesAReleaseBeforeItsSubscription(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Other)
		subscribe := make(chan struct{})
		z.Proxy.OnNext("SUBSCRIBE", faultproxy.GateRequest(subscribe))
		o := observe(z, z.Lock, h, "")
		z.MustUnlock(h)
		close(subscribe)
		o.Want(promptly, nil, "")
	})
}

func TestASlowLoopSkipsStatesAndDelaysNoOtherObserver(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		var last holdfast.Hold
		for holder, err := range holdfast.Observe(z.Ctx(), z.Lock) {
			if last != nil {
				if holder.Owner != last.Owner() || err != nil {
					z.Errorf("got %q, %v, want the latest holder", holder, err)
				}
				return
			}
			quick := observe(z, z.Lock, nil, "")
			skipped := z.MustLock(openPlain(z.Client, "skipped"))
			quick.Want(promptly, skipped, "skipped")
			z.MustUnlock(skipped)
			quick.Want(promptly, nil, "")
			last = z.MustLock(openPlain(z.Client, "last"))
			quick.Want(promptly, last, "last")
		}
		z.Error("got the end of the iteration, want the latest holder")
	})
}

func TestAnObserverContinuesThroughAnOutage(t *testing.T) {
	t.Parallel()
	for name, setOutage := range map[string]func(p *faultproxy.Proxy, on bool){
		"unresponsive": (*faultproxy.Proxy).BlackHole,
		"refusing":     func(p *faultproxy.Proxy, on bool) { _ = p.Refuse(on); p.KillAll() },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z, log := fixture.New(t), new(fixture.Log)
			l := z.NewClient(z.RDB, holdfast.WithLogger(log.Logger())).RLock("orders")
			o := observe(z, l, nil, "")
			setOutage(z.Proxy, true)
			late := locktest.Observe(t, l)
			h := z.MustLock(openPlain(z.DirectClient(), "value"))
			time.Sleep(90 * time.Second) // longer than one read is retried
			if len(o.Holders)+len(late.Holders) > 0 || len(log.Lines(t, fixture.UnavailableMessage)) == 0 {
				z.Errorf("got %d states and the log %s, want no state and a warning", len(o.Holders)+len(late.Holders), log.Text(z))
			}
			setOutage(z.Proxy, false)
			o.Want(period, h, "value")
			late.Want(promptly, h, "value")
			time.Sleep(period) // the subscriptions are restored
			z.MustUnlock(h)
			o.Want(promptly, nil, "")
		})
	}
}

// A proxy reports an outage with an error of its own, which ends a waiting call after 10 s.
func TestAnObserverContinuesThroughUnrecognizedErrors(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		injector := &fixture.ErrorInjector{Pattern: "value.read"}
		z.RDB.AddHook(injector.Hook())
		o := observe(z, z.Lock, nil, "")
		injector.Left.Store(math.MaxInt64)
		h := z.MustLock(z.Other)
		time.Sleep(30 * time.Second)
		if len(o.Holders) > 0 {
			z.Fatal("got a state during the outage, want none")
		}
		injector.Left.Store(0)
		o.Want(time.Second, h, "")
	})
}

// A demoted master has outdated data, and its subscribers get no notifications.
func TestAnObserverReportsNothingFromAReplica(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(z.Other, holdfast.WithLease(time.Minute))
		z.Exec("REPLICAOF", "127.0.0.1", "1")
		o := locktest.Observe(z.T, z.Lock)
		if time.Sleep(period); len(o.Holders) > 0 {
			z.Errorf("got %q, want no state", <-o.Holders)
		}
		z.Exec("REPLICAOF", "NO", "ONE")
		o.Want(time.Second, h, "")
	})
}

func TestAnObserverContinuesWhileRedisRefusesWrites(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		h := z.MustLock(openPlain(z.DirectClient(), "value"), holdfast.WithLease(time.Second))
		z.Exec("CONFIG", "SET", "min-replicas-to-write", "1")
		z.Exec("CONFIG", "SET", "maxmemory", "1")
		observe(z, z.Lock, h, "value").Want(time.Second, nil, "")
	})
}

// The password changes, and the client's provider returns the new one after 6 s. An
// observer that has a state logs the refusals and continues, while one that joins it fails.
// Afterwards, changes are seen promptly again.
func TestAnObserverContinuesThroughAStalePassword(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		z.Exec("ACL", "SETUSER", "follower", "on", ">old", "~*", "&*", "+@all")
		var password atomic.Value
		password.Store("old")
		var log fixture.Log
		l := z.NewClient(z.Dial(z.Server.Addr(), func(o *redis.Options) {
			o.CredentialsProvider = func() (string, string) { return "follower", password.Load().(string) }
		}), holdfast.WithLogger(log.Logger())).RLock("orders")
		o := observe(z, l, nil, "")

		z.Exec("ACL", "SETUSER", "follower", "resetpass", ">new")
		z.Exec("CLIENT", "KILL", "USER", "follower")
		h := z.MustLock(openPlain(z.Client, "value"))
		time.Sleep(6 * time.Second)
		if lines := log.Lines(t, "holdfast: Redis refused a read; observers keep retrying"); len(lines) != 1 {
			z.Errorf("got the warnings %v, want one", lines)
		}
		joined := locktest.Observe(z.T, l)
		z.Await(time.Second, "the new observer fails", joined.Done)
		z.WantRefusal("the new observer", joined.Err, "WRONGPASS")

		password.Store("new")
		// This one joins after the last refusal, and must not get that error.
		locktest.Observe(z.T, l).Want(time.Second, h, "value")
		o.Want(locktest.Promptly, h, "value")
		time.Sleep(locktest.Promptly)
		z.MustUnlock(h)
		o.Want(locktest.Promptly, nil, "")
	})
}

func TestObserveYieldsAnErrorWhenItCannotContinue(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		errorOf := func(o *locktest.Observer) error {
			z.Helper()
			z.Await(period, "the iteration ends", o.Done)
			return o.Err
		}
		z.WantError("an empty name", errorOf(locktest.Observe(z.T, z.Client.RLock(""))), holdfast.ErrInvalidName)
		var none *holdfast.Client
		for _, l := range []holdfast.Lock{nil, none.RLock("orders"), (*holdfast.FencedLock)(nil)} {
			if err := errorOf(locktest.Observe(z.T, l)); err == nil {
				z.Errorf("Observe of %#v: got no error, want one", l)
			}
		}

		z.Exec("SET", "orders", "data")
		z.WantRefusal("a string", errorOf(locktest.Observe(z.T, z.Lock)), "observe", "WRONGTYPE")
		z.Exec("DEL", "orders")
		z.Exec("HSET", "orders", "a", "1", "b", "2")
		z.WantRefusal("another hash", errorOf(locktest.Observe(z.T, z.Lock)), "not a lock")
		z.Exec("DEL", "orders")

		o := observe(z, z.Lock, nil, "")
		for _, err := range holdfast.Observe(z.Ctx(), z.Lock) {
			if err == nil {
				z.WantError("Close within the loop", z.Client.Close(), nil)
			}
		}
		z.WantError("after Close", errorOf(o), holdfast.ErrClosed)
		z.WantError("a closed client", errorOf(locktest.Observe(z.T, z.Lock)), holdfast.ErrClosed)
	})
}

func TestAnObserverLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"break", "cancel", "panic"} {
		redistest.RunVirtual(t, end, func(t *testing.T) {
			z := fixture.New(t)
			ctx, cancel := context.WithCancel(z.Ctx())
			defer cancel()
			func() {
				defer func() { _ = recover() }()
				for _, err := range holdfast.Observe(ctx, z.Lock) {
					z.WantError("Observe", err, nil)
					time.Sleep(promptly)
					switch end {
					case "break":
						return
					case "panic":
						panic("in the loop")
					}
					cancel()
				}
			}()
			time.Sleep(promptly)
			if channels, err := z.Server.Do(z.Ctx(), "PUBSUB", "CHANNELS").Slice(); len(channels) > 0 || err != nil {
				z.Errorf("got the channels %v, %v, want none", channels, err)
			}
			if got := trafficDuring(z, func() { time.Sleep(2 * period) }).requests.Load(); got > 0 {
				z.Errorf("got %d requests, want none", got)
			}
			z.WantNoKeys("*")
		})
	}
}

func TestAPollingObserverFollowsItsPolicyAndDoesNotSubscribe(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		const interval = 100 * time.Millisecond
		o := observe(z, z.Client.RLock("orders", holdfast.WithPolling(func() backoff.BackOff {
			return backoff.WithMaxRetries(backoff.NewConstantBackOff(interval), 3)
		})), nil, "")
		for range 3 { // the policy restarts after each change
			h := z.MustLock(z.Other)
			o.Want(interval+promptly, h, "")
			z.MustUnlock(h)
			o.Want(interval+promptly, nil, "")
		}
		time.Sleep(time.Second) // it has stopped
		o.Want(period, z.MustLock(z.Other), "")
		if got := z.Proxy.Seen()["SUBSCRIBE"]; got > 0 {
			z.Errorf("got %d SUBSCRIBE commands, want none", got)
		}
	})
}

// The ACL permits only the shared channel, where the observer would count as a waiter. It
// also notices a restored value without a notification.
func TestAnObserverThatMayNotSubscribeWarnsOnceAndPolls(t *testing.T) {
	fixture.InVirtualTime(t, func(z *fixture.Env) {
		log := new(fixture.Log)
		z.Exec("ACL", "SETUSER", "default", "resetchannels", "&redisson_lock__channel:{orders}")
		o := observe(z, z.NewClient(z.RDB, holdfast.WithLogger(log.Logger())).RLock("orders"), nil, "")
		h := z.MustLock(openPlain(z.DirectClient(), "value"))
		time.Sleep(2 * time.Second) // the holder's first failover probe would restore the value
		z.Exec("DEL", valueKey)
		o.Want(period, h, "")
		o.Want(3*period, h, "value")
		time.Sleep(time.Second)
		if got := z.Subscribers(); got > 0 {
			z.Errorf("got %d subscribers, want none", got)
		}
		if got := strings.Count(log.Text(z), "cannot subscribe"); got != 1 {
			z.Errorf("got the log %s, want one warning", log.Text(z))
		}
	})
}
