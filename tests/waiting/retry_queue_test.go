package waiting

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The retry policy of these tests allows four pauses.
const (
	retryPause = 500 * time.Millisecond
	retryLimit = 4 * retryPause
)

const errLoading = fixture.ErrorReply("LOADING Redis is loading the dataset in memory")

// An outage is a client with that policy, whose commands can be made to fail immediately.
type outage struct {
	*fixture.Env
	down   atomic.Bool
	failed atomic.Int64 // commands
}

func newOutage(t *testing.T, hooks ...redis.Hook) *outage {
	o := &outage{Env: fixture.New(t)}
	o.RDB = o.Dial(o.Proxy.Addr())
	o.RDB.AddHook(fixture.CommandHook(func(context.Context, redis.Cmder) error {
		if !o.down.Load() {
			return nil
		}
		o.failed.Add(1)
		return errLoading
	}))
	for _, hook := range hooks {
		o.RDB.AddHook(hook)
	}
	o.Client = o.NewClient(o.RDB, holdfast.WithRetry(func() backoff.BackOff {
		return backoff.WithMaxRetries(backoff.NewConstantBackOff(retryPause), uint64(retryLimit/retryPause))
	}))
	o.Lock = o.Client.RLock("orders")
	o.MustUnlock(o.MustLock(o.Lock))
	return o
}

// interrupt makes the attempts of a waiting client fail for d, and then lets it retry.
func (o *outage) interrupt(d time.Duration) {
	o.down.Store(true)
	o.Exec("PUBLISH", "redisson_lock__channel:{orders}", 0) // causes an attempt
	time.Sleep(d)
	o.down.Store(false)
	time.Sleep(retryPause)
}

// wantUnavailable checks that w fails between least and most after start.
func (o *outage) wantUnavailable(w *fixture.Waiter, start time.Time, least, most time.Duration) {
	o.Helper()
	wantFailure(o.Env, w, holdfast.ErrUnavailable, start, least, most)
}

// Calls for one name keep arriving during an outage. Each ends when its own policy stops,
// however many are ahead of it.
func TestEachQueuedCallEndsWithItsOwnRetryPolicy(t *testing.T) {
	t.Parallel()
	for name, open := range fixture.Acquirers {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			o := newOutage(t)
			acquire := open(o.Client)
			o.MustUnlock(o.MustAcquire(acquire))
			o.down.Store(true)
			starts := map[*fixture.Waiter]time.Time{}
			for range 30 {
				starts[o.StartAcquire(acquire)] = time.Now()
				time.Sleep(130 * time.Millisecond)
			}
			for w, start := range starts {
				o.wantUnavailable(w, start, retryLimit, 2*retryLimit)
			}
		})
	}
}

// Single and multi locks are in one queue when the outage begins. Those behind the head
// end together with it, and send nothing.
func TestQueuedCallsRunTheirRetryPoliciesWithoutRequests(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		o := newOutage(t)
		multi := o.Client.MultiLock(o.Lock, o.Client.RLock("users"))
		o.MustUnlock(o.MustLock(multi))
		time.Sleep(time.Second) // until the client knows that one request can acquire both members
		holder := o.MustLock(o.Other)
		waiters := []*fixture.Waiter{o.StartSubscribedWaiter(o.Lock)}
		for range 50 {
			waiters = append(waiters, o.StartAcquire(multi.Lock), o.StartAcquire(o.Lock.Lock))
		}
		time.Sleep(time.Second) // until the multi locks have looked up their members' holders
		o.down.Store(true)
		start := time.Now()
		o.MustUnlock(holder)
		for _, w := range waiters {
			o.wantUnavailable(w, start, retryLimit, retryLimit+retryPause/2)
		}
		if n := o.failed.Load(); n > 25 {
			t.Errorf("got %d commands for %d calls, want at most 25", n, len(waiters))
		}
	})
}

func TestAMultiLockContinuesItsRetryPolicyAsTheHead(t *testing.T) {
	t.Parallel()
	for name, recovers := range map[string]bool{"the outage lasts": false, "the outage ends": true} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			o := newOutage(t)
			multi := o.Client.MultiLock(o.Lock, o.Client.RLock("users"))
			o.MustUnlock(o.MustLock(multi))
			time.Sleep(time.Second)
			holder := o.MustLock(o.Other)
			o.StartAcquire(o.Lock.Lock, holdfast.WithWait(2*time.Second+retryLimit*2/3))
			time.Sleep(time.Second)
			w := o.StartAcquire(multi.Lock)
			time.Sleep(time.Second)
			o.down.Store(true)
			start := time.Now()
			if o.MustUnlock(holder); !recovers {
				o.wantUnavailable(w, start, retryLimit, retryLimit+retryPause)
				return
			}
			time.Sleep(retryLimit - retryPause/2)
			o.down.Store(false)
			time.Sleep(retryLimit)
			if got := o.RDB.Exists(o.Ctx(), "orders", "users").Val(); got != 2 {
				t.Errorf("got %v locked members, want 2", got)
			}
		})
	}
}

// The heads give up in quick succession, and each new one makes an attempt. Those
// failures do not use up the retries of the call behind them any sooner.
func TestImpatientCallsDoNotShortenAnotherCallsRetryPolicy(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		o := newOutage(t)
		o.down.Store(true)
		for i := range 20 {
			o.StartAcquire(o.Lock.Lock, holdfast.WithWait(time.Duration(i+1)*30*time.Millisecond))
			time.Sleep(time.Millisecond)
		}
		o.wantUnavailable(o.StartAcquire(o.Lock.Lock), time.Now(), retryLimit, retryLimit+retryPause)
	})
}

// Short outages during a long wait do not add up, also for a call that becomes the head
// between two of them.
func TestAReplyRestartsTheRetryPoliciesOfQueuedCalls(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		o := newOutage(t)
		holder := o.MustLock(o.Other)
		const short = retryLimit - retryPause/2
		ctx, cancel := context.WithCancel(o.Ctx())
		fixture.StartWaiter(ctx, o.Lock)
		time.Sleep(100 * time.Millisecond)
		second := o.StartAcquire(o.Lock.Lock)
		time.Sleep(100 * time.Millisecond)
		third := o.StartAcquire(o.Lock.Lock)
		time.Sleep(100 * time.Millisecond)
		o.interrupt(short)
		o.interrupt(short)
		cancel()
		o.interrupt(short)
		o.MustUnlock(holder)
		o.AwaitAndUnlock(time.Second, second)
		o.AwaitAndUnlock(time.Second, third)
	})
}

// An unrecognized error may concern only the head's request, so the next call tries for
// itself.
func TestAnUnrecognizedErrorDoesNotCountForQueuedCalls(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		injector := &fixture.ErrorInjector{Pattern: "acquire"}
		o := newOutage(t, injector.Hook())
		injector.Left.Store(1000)
		start, head := time.Now(), o.StartAcquire(o.Lock.Lock)
		time.Sleep(time.Millisecond)
		next := o.StartAcquire(o.Lock.Lock)
		o.wantUnavailable(head, start, retryLimit, retryLimit+retryPause)
		time.Sleep(retryLimit - retryPause)
		injector.Left.Store(0)
		o.AwaitAndUnlock(time.Second, next)
	})
}

// A multi lock moves to another local queue after its attempt has failed. Its policy must
// not keep running there until the next outage.
func TestQueuedMultiLocksSurviveTwoShortOutages(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		o := newOutage(t)
		c := o.NewClient(o.RDB, holdfast.WithRetry(func() backoff.BackOff {
			return backoff.NewExponentialBackOff(backoff.WithInitialInterval(50*time.Millisecond), backoff.WithMaxElapsedTime(retryLimit))
		}))
		holder, multi := o.MustLock(o.Other), c.MultiLock(c.RLock("orders"), c.RLock("users"))
		var calls sync.WaitGroup
		for range 5 {
			calls.Go(func() { o.WantError("Do", multi.Do(o.Ctx(), func(context.Context) error { return nil }), nil) })
			time.Sleep(200 * time.Millisecond)
		}
		for range 2 {
			o.interrupt(20 * time.Millisecond)
			time.Sleep(2 * retryLimit)
		}
		o.MustUnlock(holder)
		calls.Wait()
	})
}
