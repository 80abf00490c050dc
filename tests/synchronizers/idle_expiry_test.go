package synchronizers

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// wantExpiryIn checks that "orders" exists until shortly before d has passed, and that
// only receipts are left shortly afterwards.
func wantExpiryIn(z *fixture.Env, d time.Duration) {
	z.Helper()
	time.Sleep(d - time.Second)
	if !z.Exists("orders") {
		z.Errorf("got no key after %v, want it to last %v", d-time.Second, d)
	}
	time.Sleep(2 * time.Second)
	z.WantNoKeys("orders*", "{orders}*", "holdfast_[^d]*{orders}")
}

// inBackground starts a call with a timeout of an hour, and gives it time to begin
// waiting.
func inBackground(z *fixture.Env, call func(context.Context) error) (result <-chan error, cancel func()) {
	ctx, cancel := context.WithTimeout(z.Context(), time.Hour)
	done := make(chan error, 1)
	go func() { done <- call(ctx) }()
	time.Sleep(100 * time.Millisecond)
	return done, cancel
}

// Each operation that writes to a semaphore restarts its idle time, after which all its
// keys expire. A held permit postpones the expiry, and a later use recreates the
// semaphore from its initial permits.
func TestAnIdleSemaphoreExpires(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		s := z.Make(z.Client, fixture.WithIdleExpiry, fixture.TwoPermits)
		z.MustUnlock(z.MustAcquireN(s, 2))
		wantExpiryIn(z.Env, fixture.IdleTime)

		z.MustUnlock(z.MustAcquireN(s, 1, holdfast.WithLease(time.Hour)))
		wantExpiryIn(z.Env, fixture.IdleTime)

		z.WantError("AddPermits", s.AddPermits(z.Ctx(), -1), nil)
		awaitAllFree(z, time.Second, 1) // relative to the initial permits
		wantExpiryIn(z.Env, fixture.IdleTime)

		for _, want := range []bool{true, false} {
			time.Sleep(fixture.IdleTime / 2)
			if set, err := s.TrySetPermits(z.Ctx(), 5); set != want || err != nil {
				z.Errorf("TrySetPermits: got %v, %v, want %v", set, err, want)
			}
		}
		awaitAllFree(z, time.Second, 5)
		wantExpiryIn(z.Env, fixture.IdleTime)

		switch s := s.(type) {
		case *holdfast.Semaphore:
			h, err := s.DrainPermits(z.Ctx())
			if err != nil || h.Count() != 2 {
				z.Fatalf("DrainPermits: got %v, %v, want the 2 initial permits", h, err)
			}
			z.MustUnlock(h)
		case *holdfast.PermitSemaphore:
			z.WantError("SetPermits", s.SetPermits(z.Ctx(), 7), nil)
			wantExpiryIn(z.Env, fixture.IdleTime)
			h := z.MustAcquireN(s, 1, holdfast.WithLease(time.Hour))
			time.Sleep(3 * fixture.IdleTime)
			z.WantError("Release by another process", z.DirectClient().PermitSemaphore("orders", fixture.WithIdleExpiry).Release(z.Ctx(), h.Owner()), nil)
		}
		wantExpiryIn(z.Env, fixture.IdleTime)
		time.Sleep(time.Minute)
		z.WantNoKeys("*orders*")
	})
}

// A semaphore does not expire while a permit is held, whether its lease is renewed, fixed
// or extended. The idle time starts at the release.
func TestHeldPermitsKeepASemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		s := z.Make(z.Client, fixture.WithIdleExpiry, fixture.TwoPermits)
		stillHeld := func(h holdfast.Hold) {
			z.Helper()
			time.Sleep(100 * time.Second)
			wantPermits(z.Env, s, 1, 1)
			z.MustUnlock(h)
			wantExpiryIn(z.Env, fixture.IdleTime)
		}
		stillHeld(z.MustAcquireN(s, 1))

		fixed := z.MustAcquireN(s, 1, holdfast.WithLease(2*time.Minute))
		z.MustUnlock(z.MustAcquireN(s, 1))
		stillHeld(fixed)

		extended := z.MustAcquireN(s, 1, holdfast.WithLease(time.Second))
		z.WantError("Extend", extended.Extend(z.Ctx(), 2*time.Minute), nil)
		stillHeld(extended)
	})
}

// The semaphore expires after the dead holder's lease of 30 s plus the idle time.
func TestTheSemaphoreOfAKilledHolderExpires(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		c, crash := z.CrashableClient()
		z.MustAcquireN(z.Make(c, fixture.WithIdleExpiry, fixture.TwoPermits), 1)
		crash()
		time.Sleep(30*time.Second + fixture.IdleTime + time.Second)
		z.WantNoKeys("orders")
		time.Sleep(time.Minute)
		z.WantNoKeys("*orders*")
	})
}

// No permit is held, so only a waiter keeps the semaphore from expiring, whether it
// subscribes, polls or is behind a caller without the option. It acquires once a permit
// is added, and the semaphore then expires after the idle time.
func TestWaitersKeepASemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		startWaiter := func(opts ...holdfast.LockOption) (<-chan error, func()) {
			return inBackground(z.Env, func(ctx context.Context) error {
				return z.Make(z.Client, opts...).Do(ctx, 1, func(context.Context) error { return nil })
			})
		}
		for name, opts := range map[string][]holdfast.LockOption{
			"pub/sub":                          {fixture.WithIdleExpiry},
			"polling":                          {fixture.WithIdleExpiry, fixture.PollsRarely},
			"behind a head without the option": {fixture.WithIdleExpiry},
		} {
			z.WantError("AddPermits", z.Make(z.Client, fixture.WithIdleExpiry).AddPermits(z.Ctx(), 0), nil)
			var results []<-chan error
			if name == "behind a head without the option" {
				head, _ := startWaiter()
				results = append(results, head)
			}
			result, _ := startWaiter(opts...)
			time.Sleep(time.Minute)
			if !z.Exists("orders") {
				z.Errorf("%s: got no key, want it kept for the waiter", name)
			}
			z.WantError("AddPermits", z.Other.AddPermits(z.Ctx(), 1), nil)
			for _, result := range append(results, result) {
				z.WantError(name, <-result, nil)
			}
			wantExpiryIn(z.Env, fixture.IdleTime)
		}
	})
}

// A delayed send of an acquire recreates a semaphore that has expired. The recreated
// semaphore expires too.
func TestADelayedDuplicateLeavesNoPermanentSemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		gate := make(chan struct{})
		z.InjectFault(faultproxy.GateRequest(gate))
		z.MustUnlock(z.MustAcquireN(z.Make(z.Client, fixture.WithIdleExpiry, fixture.TwoPermits), 1))
		time.Sleep(2 * time.Minute)
		z.WantNoKeys("*orders*")
		close(gate)
		redistest.Eventually(z, time.Second, "the duplicate creates the semaphore", func() bool { return z.Exists("orders") })
		time.Sleep(2 * time.Minute)
		z.WantNoKeys("*orders*")
	})
}

// A client without the option holds a permit for longer than the TTL that another client
// has set. That permit is not granted a second time.
func TestAHolderWithoutIdleExpiryStillCounts(t *testing.T) {
	fixture.ForEachSemaphore(t, 2, func(z *fixture.Semaphores) {
		s := z.Make(z.Client, fixture.WithIdleExpiry, fixture.TwoPermits)
		first := z.MustAcquireN(s, 1)
		h := z.MustAcquireN(z.Other, 1, holdfast.WithLease(time.Second))
		z.MustUnlock(first)
		z.WantError("Extend", h.Extend(z.Ctx(), time.Hour), nil)
		time.Sleep(3 * time.Minute)
		_, err := s.TryAcquire(z.Ctx(), 2, 0, 0)
		z.WantError("TryAcquire of both permits", err, holdfast.ErrNotAcquired)
		z.MustUnlock(h)
		awaitAllFree(z, time.Second, 2)
	})
}

// Acquiring and releasing a permit sends two scripts, and nothing more is sent during the
// idle time that follows.
func TestIdleExpiryAddsNoRequestToAShortHold(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		before := z.Proxy.Seen()["EVALSHA"]
		z.MustUnlock(z.MustAcquireN(z.Make(z.Client, fixture.WithIdleExpiry, fixture.TwoPermits), 1))
		time.Sleep(fixture.IdleTime)
		if got := z.Proxy.Seen()["EVALSHA"] - before; got != 2 {
			z.Errorf("got %d requests, want 2", got)
		}
	})
}

// An idle time outside its limits fails with ErrInvalidDuration for a semaphore and a
// latch. A plain lock rejects the option, and a nil client still returns its own error.
func TestAnInvalidIdleExpiryIsRejected(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		for _, idle := range []time.Duration{-time.Hour, 0, fixture.IdleTime - 1, 11 * 365 * 24 * time.Hour} {
			_, err := z.Client.Semaphore("orders", holdfast.WithIdleExpiry(idle)).Acquire(z.Ctx(), 1)
			z.WantError("Acquire", err, holdfast.ErrInvalidDuration)
			z.WantError("Wait", z.Client.CountDownLatch("orders", holdfast.WithIdleExpiry(idle)).Wait(z.Ctx()), holdfast.ErrInvalidDuration)
		}
		_, err := z.Client.RLock("orders", fixture.WithIdleExpiry).Lock(z.Ctx())
		z.WantRefusal("Lock", err, "does not support WithIdleExpiry")
		_, err = (*holdfast.Client)(nil).Semaphore("orders", fixture.WithIdleExpiry).Acquire(z.Ctx(), 1)
		z.WantRefusal("Acquire", err, "the client is nil")
	})
}

// runWithExpiringLatch runs a subtest in which z.other has WithIdleExpiry, and has set
// the count to 2.
func runWithExpiringLatch(t *testing.T, name string, test func(z *latchEnv)) {
	redistest.RunVirtual(t, name, func(t *testing.T) {
		z := newLatchEnv(t)
		z.other = z.DirectClient().CountDownLatch("orders", fixture.WithIdleExpiry)
		z.setCount(2)
		test(z)
	})
}

// A count-down or a waiter restarts the idle time of a latch, but Count does not. No key
// is left once the latch has been abandoned or opened.
func TestAnIdleLatchExpires(t *testing.T) {
	t.Parallel()
	runWithExpiringLatch(t, "abandoned", func(z *latchEnv) {
		time.Sleep(fixture.IdleTime / 2)
		z.WantError("CountDownOnce", z.other.CountDownOnce(z.Ctx(), "a"), nil)
		time.Sleep(fixture.IdleTime / 2)
		if n, err := z.mine.Count(z.Ctx()); n != 1 || err != nil {
			z.Errorf("Count: got %d, %v, want 1", n, err)
		}
		wantExpiryIn(z.Env, fixture.IdleTime/2)
	})
	runWithExpiringLatch(t, "opened", func(z *latchEnv) {
		z.WantError("CountDownOnce", z.other.CountDownOnce(z.Ctx(), "a"), nil)
		z.WantError("CountDown", z.other.CountDown(z.Ctx()), nil)
		z.WantError("Wait", z.other.Wait(z.Ctx()), nil)
		time.Sleep(time.Minute + time.Second)
		z.WantNoKeys("*orders*")
	})
	runWithExpiringLatch(t, "the waiter gives up", func(z *latchEnv) {
		result, cancel := inBackground(z.Env, z.other.Wait)
		time.Sleep(time.Minute)
		cancel()
		z.WantError("Wait", <-result, context.Canceled)
		time.Sleep(fixture.IdleTime + time.Second)
		z.WantNoKeys("*orders*")
	})
}

// A waiter keeps the latch and the work names of CountDownOnce from expiring, whether it
// subscribes or polls, and with or without the option. It returns when the count reaches
// zero. A polling waiter returns ErrNotAcquired when its policy stops, after 2 minutes.
func TestWaitersKeepALatch(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]holdfast.LockOption{
		"notified":                   {fixture.WithIdleExpiry},
		"polling":                    {fixture.WithIdleExpiry, fixture.PollsRarely},
		"without the option":         nil,
		"polling without the option": {fixture.PollsRarely},
	} {
		runWithExpiringLatch(t, name, func(z *latchEnv) {
			z.WantError("CountDownOnce", z.other.CountDownOnce(z.Ctx(), "a"), nil)
			time.Sleep(fixture.IdleTime - time.Second)
			result, _ := inBackground(z.Env, z.Client.CountDownLatch("orders", opts...).Wait)
			time.Sleep(100 * time.Second)
			z.WantError("CountDownOnce of the same work", z.other.CountDownOnce(z.Ctx(), "a"), nil)
			if n, err := z.other.Count(z.Ctx()); n != 1 || err != nil || len(result) > 0 {
				z.Fatalf("got a count of %d, %v and %d returned waiters, want 1 and none", n, err, len(result))
			}
			z.WantError("CountDownOnce", z.other.CountDownOnce(z.Ctx(), "b"), nil)
			z.WantError("Wait", <-result, nil)
		})
	}
	runWithExpiringLatch(t, "until the polling policy stops", func(z *latchEnv) {
		start := time.Now()
		result, _ := inBackground(z.Env, z.Client.CountDownLatch("orders", fixture.WithIdleExpiry, fixture.PollsRarely).Wait)
		z.WantError("Wait", <-result, holdfast.ErrNotAcquired)
		if got := time.Since(start).Round(time.Second); got != 2*time.Minute {
			z.Errorf("got a wait of %v, want 2m0s", got)
		}
	})
}

// An outage keeps the waiter from extending the TTL, and the latch expires. Wait returns
// ErrLost, because the count never reached zero. That also applies if the latch has been
// set again, or if the wait began during the outage.
func TestALatchThatExpiresDuringAnOutageDoesNotOpen(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		meanwhile func(z *latchEnv)
		want      error
	}{
		"expired":   {func(*latchEnv) {}, holdfast.ErrLost},
		"set again": {func(z *latchEnv) { z.setCount(2) }, holdfast.ErrLost},
	} {
		runWithExpiringLatch(t, name, func(z *latchEnv) {
			result, _ := inBackground(z.Env, z.Client.CountDownLatch("orders", fixture.WithIdleExpiry).Wait)
			z.InjectFaults("latch.look", faultproxy.DropRequest)
			time.Sleep(2 * fixture.IdleTime)
			c.meanwhile(z)
			z.Proxy.Decide(nil)
			z.WantError("Wait", <-result, c.want)
		})
	}
	runWithExpiringLatch(t, "the wait begins during the outage", func(z *latchEnv) {
		z.InjectFaults("latch.look", faultproxy.DropRequest)
		result := make(chan error)
		go func() { result <- z.Client.CountDownLatch("orders", fixture.WithIdleExpiry).Wait(z.Context()) }()
		time.Sleep(2 * fixture.IdleTime)
		z.Proxy.Decide(nil)
		z.WantError("Wait", <-result, holdfast.ErrLost)
	})
}

// On miniredis, a cluster and twemproxy, a semaphore's TTL is the idle time plus the
// longest lease, and a latch's TTL is the idle time. After the last release, a
// semaphore's TTL is the idle time too.
func TestIdleExpirySetsTTLsInOtherDeployments(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(t *testing.T) redis.UniversalClient{
		"miniredis": func(t *testing.T) redis.UniversalClient { return redistest.StartMiniredis(t).Client(t) },
		"cluster": func(t *testing.T) redis.UniversalClient {
			redistest.Long(t)
			return redistest.StartCluster(t, 3, 0).Client(t)
		},
		"twemproxy": func(t *testing.T) redis.UniversalClient {
			rdb := redistest.NewTwemproxyClient(redistest.StartTwemproxy(t, "{}", redistest.Start(t), redistest.Start(t)))
			t.Cleanup(func() { _ = rdb.Close() })
			return rdb
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			z, rdb := &fixture.Env{T: t}, connect(t)
			c, hourly := z.NewClient(rdb), holdfast.WithIdleExpiry(time.Hour)
			wantTTL := func(key string, want time.Duration) {
				t.Helper()
				if got, err := rdb.PTTL(z.Ctx(), key).Result(); got.Round(time.Hour) != want || err != nil {
					t.Errorf("%s: got a TTL of %v, %v, want %v", key, got, err, want)
				}
			}
			for _, s := range []fixture.Pool{c.Semaphore("gpus", hourly, fixture.TwoPermits), c.PermitSemaphore("licenses", hourly, fixture.TwoPermits)} {
				h, err := s.Acquire(z.Ctx(), 1, holdfast.WithLease(time.Hour))
				if err != nil {
					t.Fatal(err)
				}
				wantTTL(s.Name(), 2*time.Hour)
				z.MustUnlock(h)
				wantTTL(s.Name(), time.Hour)
			}
			run := c.CountDownLatch("run", hourly)
			_, err := run.TrySetCount(z.Ctx(), 2)
			z.WantError("TrySetCount", err, nil)
			z.WantError("CountDownOnce", run.CountDownOnce(z.Ctx(), "a"), nil)
			wantTTL("run", time.Hour)
			z.WantError("CountDown", run.CountDown(z.Ctx()), nil)
			z.WantError("Wait", run.Wait(z.Ctx()), nil)
		})
	}
}
