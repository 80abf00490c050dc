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

// expiresIn checks that "orders" exists until shortly before d has passed, and that only
// receipts are left shortly afterwards.
func expiresIn(z *fixture.Env, d time.Duration) {
	z.Helper()
	time.Sleep(d - time.Second)
	if !z.Exists("orders") {
		z.Errorf("got no key after %v, want it to last %v", d-time.Second, d)
	}
	time.Sleep(2 * time.Second)
	z.WantNoKeys("orders*", "{orders}*", "holdfast_[^d]*{orders}")
}

// inBackground runs a call that may take longer than hazard.ctx allows.
func inBackground(z *fixture.Env, call func(context.Context) error) (result <-chan error, cancel func()) {
	ctx, cancel := context.WithTimeout(z.Context(), time.Hour)
	done := make(chan error, 1)
	go func() { done <- call(ctx) }()
	time.Sleep(100 * time.Millisecond)
	return done, cancel
}

func TestAnIdleSemaphoreExpires(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		s := z.Make(z.Client, fixture.WithIdleExpiry, fixture.TwoPermits)
		z.MustUnlock(z.MustAcquireN(s, 2))
		expiresIn(z.Env, fixture.IdleTime)

		z.MustUnlock(z.MustAcquireN(s, 1, holdfast.WithLease(time.Hour)))
		expiresIn(z.Env, fixture.IdleTime)

		z.WantError("AddPermits", s.AddPermits(z.Ctx(), -1), nil)
		wantFree(z, time.Second, 1) // relative to the initial permits
		expiresIn(z.Env, fixture.IdleTime)

		for _, want := range []bool{true, false} {
			time.Sleep(fixture.IdleTime / 2)
			if set, err := s.TrySetPermits(z.Ctx(), 5); set != want || err != nil {
				z.Errorf("TrySetPermits: got %v, %v, want %v", set, err, want)
			}
		}
		wantFree(z, time.Second, 5)
		expiresIn(z.Env, fixture.IdleTime)

		switch s := s.(type) {
		case *holdfast.Semaphore:
			h, err := s.DrainPermits(z.Ctx())
			if err != nil || h.Count() != 2 {
				z.Fatalf("DrainPermits: got %v, %v, want the 2 initial permits", h, err)
			}
			z.MustUnlock(h)
		case *holdfast.PermitSemaphore:
			z.WantError("SetPermits", s.SetPermits(z.Ctx(), 7), nil)
			expiresIn(z.Env, fixture.IdleTime)
			h := z.MustAcquireN(s, 1, holdfast.WithLease(time.Hour))
			time.Sleep(3 * fixture.IdleTime)
			z.WantError("Release by another process", z.DirectClient().PermitSemaphore("orders", fixture.WithIdleExpiry).Release(z.Ctx(), h.Owner()), nil)
		}
		expiresIn(z.Env, fixture.IdleTime)
		time.Sleep(time.Minute)
		z.WantNoKeys("*orders*")
	})
}

func TestHeldPermitsKeepASemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		s := z.Make(z.Client, fixture.WithIdleExpiry, fixture.TwoPermits)
		stillHeld := func(h holdfast.Hold) {
			z.Helper()
			time.Sleep(100 * time.Second)
			if free, held, err := s.Permits(z.Ctx()); free != 1 || held != 1 || err != nil {
				z.Errorf("got %d free, %d held, %v, want 1 and 1", free, held, err)
			}
			z.MustUnlock(h)
			expiresIn(z.Env, fixture.IdleTime)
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

// No permit is held, so only the waiter keeps the semaphore.
func TestWaitersKeepASemaphore(t *testing.T) {
	fixture.ForEachSemaphore(t, 0, func(z *fixture.Semaphores) {
		acquires := func(opts ...holdfast.LockOption) (<-chan error, func()) {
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
				head, _ := acquires()
				results = append(results, head)
			}
			result, _ := acquires(opts...)
			time.Sleep(time.Minute)
			if !z.Exists("orders") {
				z.Errorf("%s: got no key, want it kept for the waiter", name)
			}
			z.WantError("AddPermits", z.Other.AddPermits(z.Ctx(), 1), nil)
			for _, result := range append(results, result) {
				z.WantError(name, <-result, nil)
			}
			expiresIn(z.Env, fixture.IdleTime)
		}
	})
}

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

// A client without the option holds permits for longer than the TTL that another one set.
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
		wantFree(z, time.Second, 2)
	})
}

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

func TestInvalidIdleExpiry(t *testing.T) {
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

// onExpiringLatch runs a test in which z.other has the option and has set the count to 2.
func onExpiringLatch(t *testing.T, name string, test func(z *latched)) {
	redistest.RunVirtual(t, name, func(t *testing.T) {
		z := newLatched(t)
		z.other = z.DirectClient().CountDownLatch("orders", fixture.WithIdleExpiry)
		z.set(2)
		test(z)
	})
}

func TestAnIdleLatchExpires(t *testing.T) {
	t.Parallel()
	onExpiringLatch(t, "abandoned", func(z *latched) {
		time.Sleep(fixture.IdleTime / 2)
		z.WantError("CountDownOnce", z.other.CountDownOnce(z.Ctx(), "a"), nil)
		time.Sleep(fixture.IdleTime / 2)
		if n, err := z.mine.Count(z.Ctx()); n != 1 || err != nil {
			z.Errorf("Count: got %d, %v, want 1", n, err)
		}
		expiresIn(z.Env, fixture.IdleTime/2)
	})
	onExpiringLatch(t, "opened", func(z *latched) {
		z.WantError("CountDownOnce", z.other.CountDownOnce(z.Ctx(), "a"), nil)
		z.WantError("CountDown", z.other.CountDown(z.Ctx()), nil)
		z.WantError("Wait", z.other.Wait(z.Ctx()), nil)
		time.Sleep(time.Minute + time.Second)
		z.WantNoKeys("*orders*")
	})
	onExpiringLatch(t, "the waiter gives up", func(z *latched) {
		result, cancel := inBackground(z.Env, z.other.Wait)
		time.Sleep(time.Minute)
		cancel()
		z.WantError("Wait", <-result, context.Canceled)
		time.Sleep(fixture.IdleTime + time.Second)
		z.WantNoKeys("*orders*")
	})
}

func TestWaitersKeepALatch(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]holdfast.LockOption{
		"notified":                   {fixture.WithIdleExpiry},
		"polling":                    {fixture.WithIdleExpiry, fixture.PollsRarely},
		"without the option":         nil,
		"polling without the option": {fixture.PollsRarely},
	} {
		onExpiringLatch(t, name, func(z *latched) {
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
	onExpiringLatch(t, "until the polling policy stops", func(z *latched) {
		start := time.Now()
		result, _ := inBackground(z.Env, z.Client.CountDownLatch("orders", fixture.WithIdleExpiry, fixture.PollsRarely).Wait)
		z.WantError("Wait", <-result, holdfast.ErrNotAcquired)
		if got := time.Since(start).Round(time.Second); got != 2*time.Minute {
			z.Errorf("got a wait of %v, want 2m0s", got)
		}
	})
}

func TestALatchThatExpiresDuringAnOutageDoesNotOpen(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		meanwhile func(z *latched)
		want      error
	}{
		"expired":   {func(*latched) {}, holdfast.ErrLost},
		"set again": {func(z *latched) { z.set(2) }, holdfast.ErrLost},
	} {
		onExpiringLatch(t, name, func(z *latched) {
			result, _ := inBackground(z.Env, z.Client.CountDownLatch("orders", fixture.WithIdleExpiry).Wait)
			z.InjectFaults("latch.look", faultproxy.DropRequest)
			time.Sleep(2 * fixture.IdleTime)
			c.meanwhile(z)
			z.Proxy.Decide(nil)
			z.WantError("Wait", <-result, c.want)
		})
	}
	onExpiringLatch(t, "the wait begins during the outage", func(z *latched) {
		z.InjectFaults("latch.look", faultproxy.DropRequest)
		result := make(chan error)
		go func() { result <- z.Client.CountDownLatch("orders", fixture.WithIdleExpiry).Wait(z.Context()) }()
		time.Sleep(2 * fixture.IdleTime)
		z.Proxy.Decide(nil)
		z.WantError("Wait", <-result, holdfast.ErrLost)
	})
}

func TestIdleExpiryInDeployments(t *testing.T) {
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
			for _, s := range []fixture.Pool{c.Semaphore("gpus", hourly, fixture.TwoPermits), c.PermitSemaphore("seats", hourly, fixture.TwoPermits)} {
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
