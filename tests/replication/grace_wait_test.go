package replication

import (
	"context"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// allAcquirers adds a quorum lock to fixture.Acquirers.
func allAcquirers() map[string]fixture.Acquirer {
	acquirers := maps.Clone(fixture.Acquirers)
	acquirers["quorum"] = func(c *holdfast.Client) fixture.AcquireFunc { return c.RedLock(c.RLock("orders")).Lock }
	return acquirers
}

// forEachAcquirer runs test for every lock type, with the default grace period.
func forEachAcquirer(t *testing.T, test func(s *switchover, open fixture.Acquirer)) {
	t.Parallel()
	for name, open := range allAcquirers() {
		redistest.RunVirtual(t, name, func(t *testing.T) { test(newSwitchoverWith(t), open) })
	}
}

// endGrace ends the server's grace period early, as a receipt does.
func endGrace(z *fixture.Env) { z.Exec("PEXPIRE", fixture.EpochKey, 100_000) }

// wantReturnAfter fails the test unless a call has returned between d and d plus Slack after start.
func wantReturnAfter(z *fixture.Env, w *fixture.Waiter, start time.Time, d time.Duration, want error) {
	z.Helper()
	z.Await(time.Minute, "the call returns", w.Done)
	z.WantError("the call", w.Err, want)
	if took := w.At.Sub(start); took < d-20*time.Millisecond || took > d+fixture.Slack {
		z.Errorf("the call returned after %v, want %v", took, d)
	}
}

func TestAShortWaitOutlastsAGracePeriod(t *testing.T) {
	forEachAcquirer(t, func(s *switchover, open fixture.Acquirer) {
		client := useServer(s.Env, s.newProcess())
		losses["promotion"](s)()
		start := time.Now()
		wantReturnAfter(s.Env, s.StartAcquire(open(client), holdfast.WithWait(time.Millisecond)), start, fixture.Grace, nil)
	})
}

// All delayed calls reach the server together, which is then slow.
func TestTheAttemptAfterAGracePeriodMayOutlastAShortWait(t *testing.T) {
	forEachAcquirer(t, func(s *switchover, open fixture.Acquirer) {
		rdb := s.Dial(s.Proxy.Addr())
		var end atomic.Pointer[time.Time]
		rdb.AddHook(redistest.Around(func(send func() error, _ ...redis.Cmder) error {
			if until := end.Load(); until != nil {
				time.Sleep(time.Until(*until))
			}
			return send()
		}))
		client := useServer(s.Env, s.NewClient(rdb))
		losses["promotion"](s)()
		w := s.StartAcquire(open(client), holdfast.WithWait(100*time.Millisecond))
		time.Sleep(fixture.Grace - 100*time.Millisecond)
		until := time.Now().Add(800 * time.Millisecond)
		end.Store(&until)
		s.AwaitAndUnlock(2*time.Second, w)
	})
}

// The holder survives the failover, so the call needs its whole wait, of which a part precedes the
// period.
func TestAWaitContinuesAfterAGracePeriod(t *testing.T) {
	const wait = 2 * time.Second
	forEachAcquirer(t, func(s *switchover, open fixture.Acquirer) {
		holder := s.newProcess()
		if strings.HasSuffix(s.T.Name(), "/read") {
			s.MustLock(holder.ReadWriteLock("orders").WriteLock())
		} else {
			s.MustAcquire(open(holder))
		}
		client, start := s.newProcess(), time.Now()
		w := s.StartAcquire(open(client), holdfast.WithWait(wait))
		time.Sleep(wait / 4)
		losses["promotion"](s)()
		s.WantError("Check", client.Check(s.Ctx()), nil) // notices the period
		wantReturnAfter(s.Env, w, start, fixture.Grace+wait, holdfast.ErrNotAcquired)
	})
}

// Calls arrive before and during the period, and most of them wait behind others in the queues.
func TestAGracePeriodRefusesNoCallerOfAHotLock(t *testing.T) {
	forEachAcquirer(t, func(s *switchover, open fixture.Acquirer) {
		var clients []*holdfast.Client
		for range 3 {
			clients = append(clients, useServer(s.Env, s.newProcess()))
		}
		var wg sync.WaitGroup
		for i := range 60 {
			if i == 20 {
				losses["promotion"](s)()
			}
			wg.Go(func() {
				h, err := open(clients[i%len(clients)])(s.Ctx(), holdfast.WithWait(4*time.Second))
				if s.WantError("a call", err, nil); err == nil {
					time.Sleep(20 * time.Millisecond)
					_ = h.Unlock(s.Ctx()) // the promotion may lose one hold
				}
			})
			time.Sleep(time.Duration(1+i/30*150) * time.Millisecond)
		}
		wg.Wait()
	})
}

func TestACallWhoseContextEndsWithinAGracePeriodFailsOnTime(t *testing.T) {
	forEachAcquirer(t, func(s *switchover, open fixture.Acquirer) {
		useServer(s.Env, s.newProcess())
		client := useServer(s.Env, s.newProcess())
		losses["flush"](s)()
		ctx, cancel := context.WithTimeout(s.Ctx(), 4*time.Second)
		defer cancel()
		for _, wait := range []time.Duration{0, 500 * time.Millisecond} {
			start := time.Now()
			_, err := open(client)(ctx, holdfast.WithWait(wait))
			wantUnavailable(s.Env, "the call", err, "failover grace period")
			s.WantWithin(wait, "the call", start)
		}
	})
}

// The contexts are too short for a whole period.
func TestCallsWakeWhenAGracePeriodEndsEarly(t *testing.T) {
	const pause = 550 * time.Millisecond
	forEachAcquirer(t, func(s *switchover, open fixture.Acquirer) {
		client := useServer(s.Env, s.newProcess())
		for _, wait := range []time.Duration{0, 100 * time.Millisecond} {
			s.successor = redistest.Start(s.T)
			losses["promotion"](s)()
			start := time.Now()
			w := s.StartAcquire(withTimeout(open(client), 3*time.Second), holdfast.WithWait(wait))
			time.Sleep(pause)
			endGrace(s.Env)
			if wantReturnAfter(s.Env, w, start, pause, nil); w.Err == nil {
				s.MustUnlock(w.Hold)
			}
		}
	})
}

func withTimeout(acquire fixture.AcquireFunc, timeout time.Duration) fixture.AcquireFunc {
	return func(ctx context.Context, opts ...holdfast.AcquireOption) (holdfast.Hold, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return acquire(ctx, opts...)
	}
}

func TestOnlyTheActualLengthOfAGracePeriodProlongsAWait(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const pause, wait = 600 * time.Millisecond, 2 * time.Second
		s := newSwitchoverWith(t)
		s.MustLock(s.newProcess().RLock("orders"))
		lock := useServer(s.Env, s.newProcess()).RLock("orders")
		losses["promotion"](s)()
		start := time.Now()
		head, follower := s.StartAcquire(lock.Lock, holdfast.WithWait(wait)), s.StartAcquire(lock.Lock, holdfast.WithWait(wait))
		time.Sleep(pause)
		endGrace(s.Env)
		wantReturnAfter(s.Env, head, start, pause+wait, holdfast.ErrNotAcquired)
		wantReturnAfter(s.Env, follower, start, pause+wait, holdfast.ErrNotAcquired)
	})
}

func TestRepeatedGracePeriodsDoNotHoldACallForever(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		s := newSwitchoverWith(t)
		client := useServer(s.Env, s.newProcess())
		var calls []*fixture.Waiter
		for i := range 6 {
			s.successor = redistest.Start(t)
			if losses["promotion"](s)(); i == 0 {
				calls = append(calls, s.StartAcquire(client.RLock("orders").Lock, holdfast.WithWait(time.Second)),
					s.StartAcquire(client.RLock("orders").Lock, fixture.SingleAttempt))
			}
			time.Sleep(fixture.Grace - 2*time.Second)
		}
		now := time.Now()
		for _, w := range calls {
			s.Await(time.Minute, "the call returns", w.Done)
			if wantUnavailable(s.Env, "the call", w.Err, "failover grace period"); w.At.After(now) {
				t.Errorf("the call returned %v too late, want at most three periods", w.At.Sub(now))
			}
		}
	})
}

// A new process finds the lock busy, but its owner is a waiter that may not trust it.
func TestASingleAttemptDoesNotTakeAnUntrustedOwnerForAHolder(t *testing.T) {
	t.Parallel()
	for name, open := range allAcquirers() {
		if name != "plain" && name != "multi" && name != "quorum" {
			continue
		}
		redistest.RunVirtual(t, name, func(t *testing.T) {
			s := newSwitchoverWith(t)
			useServer(s.Env, s.newProcess())
			losses["promotion"](s)()
			s.Exec("HSET", "orders", "untrusted:1", 1)
			s.Exec("PEXPIRE", "orders", 1000)
			wantGrace(s.Env, nil, open(s.newProcess()))
		})
	}
}

// A multi lock needs every server, and a quorum lock only a majority.
func TestTheGracePeriodsOfSeveralServersDelayAGroup(t *testing.T) {
	t.Parallel()
	type test struct {
		flushed int
		quorum  bool
		busy    bool
		after   time.Duration
		want    error
	}
	for name, c := range map[string]test{
		"multi":           {flushed: 3, after: fixture.Grace},
		"majority":        {flushed: 2, quorum: true, after: fixture.Grace},
		"minority":        {flushed: 1, quorum: true},
		"a busy majority": {flushed: 1, quorum: true, busy: true, after: time.Second, want: holdfast.ErrNotAcquired},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t)
			var members []holdfast.Lock
			for i := range 3 {
				server := redistest.Start(t)
				client, other := useServer(z, z.ConnectTo(server)), useServer(z, z.ConnectTo(server))
				members = append(members, client.RLock("orders"))
				if useServer(z, client); i < c.flushed {
					z.ExecOn(server, "FLUSHALL")
				} else if c.busy {
					z.MustLock(other.RLock("orders"))
				}
			}
			time.Sleep(time.Second)
			var lock holdfast.Lock = z.Client.MultiLock(members...)
			if c.quorum {
				lock = z.Client.RedLock(members...)
			}
			start := time.Now()
			wantReturnAfter(z, z.StartAcquire(lock.Lock, holdfast.WithWait(time.Second)), start, c.after, c.want)
		})
	}
}

func TestTheGracePeriodOfAClusterNodeRefusesNoCaller(t *testing.T) {
	t.Parallel()
	z := fixture.NewCluster(t, 2, 0)
	grace := holdfast.WithFailoverGrace(2 * time.Second)
	clients := []*holdfast.Client{z.Connect(grace), z.Connect(grace)}
	for _, c := range append(clients, clients[0]) {
		z.MustUnlock(z.MustLock(c.ReadWriteLock("orders").ReadLock()))
	}
	z.ExecOn(z.Nodes.MasterOf("orders"), "FLUSHALL")
	var calls []*fixture.Waiter
	for i := range 10 {
		calls = append(calls, z.StartAcquire(clients[i%2].ReadWriteLock("orders").ReadLock().Lock, holdfast.WithWait(1500*time.Millisecond)))
	}
	for _, w := range calls {
		z.Await(fixture.Timeout, "the call returns", w.Done)
		z.WantError("a call", w.Err, nil)
	}
}
