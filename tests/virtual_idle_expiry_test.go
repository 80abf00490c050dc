package tests

import (
	"context"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

const idleTime = 10 * time.Second // the minimum

var (
	expiring    = holdfast.WithIdleExpiry(idleTime)
	twoPermits  = holdfast.WithInitialPermits(2)
	pollsRarely = holdfast.WithPolling(func() backoff.BackOff {
		return backoff.WithMaxRetries(backoff.NewConstantBackOff(2*time.Minute), 1)
	})
)

// expiresIn checks that "orders" exists until shortly before d has passed, and that only
// receipts are left shortly afterwards.
func (z *hazard) expiresIn(d time.Duration) {
	z.Helper()
	time.Sleep(d - time.Second)
	if !z.exists("orders") {
		z.Errorf("got no key after %v, want it to last %v", d-time.Second, d)
	}
	time.Sleep(2 * time.Second)
	z.wantNoKeys("orders*", "{orders}*", "holdfast_[^d]*{orders}")
}

func (z *hazard) wantNoKeys(patterns ...string) {
	z.Helper()
	for _, pattern := range patterns {
		if left, err := z.server.Do(z.ctx(), "KEYS", pattern).Slice(); len(left) > 0 || err != nil {
			z.Errorf("got keys %v, %v, want none", left, err)
		}
	}
}

// inBackground runs a call that may take longer than hazard.ctx allows.
func (z *hazard) inBackground(call func(context.Context) error) (result <-chan error, cancel func()) {
	ctx, cancel := context.WithTimeout(z.Context(), time.Hour)
	done := make(chan error, 1)
	go func() { done <- call(ctx) }()
	time.Sleep(100 * time.Millisecond)
	return done, cancel
}

func TestAnIdleSemaphoreExpires(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		s := z.make(z.client, expiring, twoPermits)
		z.mustUnlock(z.take(s, 2))
		z.expiresIn(idleTime)

		z.mustUnlock(z.take(s, 1, holdfast.WithLease(time.Hour)))
		z.expiresIn(idleTime)

		z.want("AddPermits", s.AddPermits(z.ctx(), -1), nil)
		z.wantFree(time.Second, 1) // relative to the initial permits
		z.expiresIn(idleTime)

		for _, want := range []bool{true, false} {
			time.Sleep(idleTime / 2)
			if set, err := s.TrySetPermits(z.ctx(), 5); set != want || err != nil {
				z.Errorf("TrySetPermits: got %v, %v, want %v", set, err, want)
			}
		}
		z.wantFree(time.Second, 5)
		z.expiresIn(idleTime)

		switch s := s.(type) {
		case *holdfast.Semaphore:
			h, err := s.DrainPermits(z.ctx())
			if err != nil || h.Count() != 2 {
				z.Fatalf("DrainPermits: got %v, %v, want the 2 initial permits", h, err)
			}
			z.mustUnlock(h)
		case *holdfast.PermitSemaphore:
			z.want("SetPermits", s.SetPermits(z.ctx(), 7), nil)
			z.expiresIn(idleTime)
			h := z.take(s, 1, holdfast.WithLease(time.Hour))
			time.Sleep(3 * idleTime)
			z.want("Release by another process", z.direct().PermitSemaphore("orders", expiring).Release(z.ctx(), h.Owner()), nil)
		}
		z.expiresIn(idleTime)
		time.Sleep(time.Minute)
		z.wantNoKeys("*orders*")
	})
}

func TestHeldPermitsKeepASemaphore(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		s := z.make(z.client, expiring, twoPermits)
		stillHeld := func(h holdfast.Hold) {
			z.Helper()
			time.Sleep(100 * time.Second)
			if free, held, err := s.Permits(z.ctx()); free != 1 || held != 1 || err != nil {
				z.Errorf("got %d free, %d held, %v, want 1 and 1", free, held, err)
			}
			z.mustUnlock(h)
			z.expiresIn(idleTime)
		}
		stillHeld(z.take(s, 1))

		fixed := z.take(s, 1, holdfast.WithLease(2*time.Minute))
		z.mustUnlock(z.take(s, 1))
		stillHeld(fixed)

		extended := z.take(s, 1, holdfast.WithLease(time.Second))
		z.want("Extend", extended.Extend(z.ctx(), 2*time.Minute), nil)
		stillHeld(extended)
	})
}

func TestTheSemaphoreOfAKilledHolderExpires(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		c, crash := z.crashable()
		z.take(z.make(c, expiring, twoPermits), 1)
		crash()
		time.Sleep(30*time.Second + idleTime + time.Second)
		z.wantNoKeys("orders")
		time.Sleep(time.Minute)
		z.wantNoKeys("*orders*")
	})
}

// No permit is held, so only the waiter keeps the semaphore.
func TestWaitersKeepASemaphore(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		acquires := func(opts ...holdfast.LockOption) (<-chan error, func()) {
			return z.inBackground(func(ctx context.Context) error {
				return z.make(z.client, opts...).Do(ctx, 1, func(context.Context) error { return nil })
			})
		}
		for name, opts := range map[string][]holdfast.LockOption{
			"pub/sub":                          {expiring},
			"polling":                          {expiring, pollsRarely},
			"behind a head without the option": {expiring},
		} {
			z.want("AddPermits", z.make(z.client, expiring).AddPermits(z.ctx(), 0), nil)
			var results []<-chan error
			if name == "behind a head without the option" {
				head, _ := acquires()
				results = append(results, head)
			}
			result, _ := acquires(opts...)
			time.Sleep(time.Minute)
			if !z.exists("orders") {
				z.Errorf("%s: got no key, want it kept for the waiter", name)
			}
			z.want("AddPermits", z.other.AddPermits(z.ctx(), 1), nil)
			for _, result := range append(results, result) {
				z.want(name, <-result, nil)
			}
			z.expiresIn(idleTime)
		}
	})
}

func TestADelayedDuplicateLeavesNoPermanentSemaphore(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		gate := make(chan struct{})
		z.spoil(faultproxy.GateRequest(gate))
		z.mustUnlock(z.take(z.make(z.client, expiring, twoPermits), 1))
		time.Sleep(2 * time.Minute)
		z.wantNoKeys("*orders*")
		close(gate)
		redistest.Eventually(z, time.Second, "the duplicate creates the semaphore", func() bool { return z.exists("orders") })
		time.Sleep(2 * time.Minute)
		z.wantNoKeys("*orders*")
	})
}

// A client without the option holds permits for longer than the TTL that another one set.
func TestAHolderWithoutIdleExpiryStillCounts(t *testing.T) {
	onEachSemaphore(t, 2, func(z *sem) {
		s := z.make(z.client, expiring, twoPermits)
		first := z.take(s, 1)
		h := z.take(z.other, 1, holdfast.WithLease(time.Second))
		z.mustUnlock(first)
		z.want("Extend", h.Extend(z.ctx(), time.Hour), nil)
		time.Sleep(3 * time.Minute)
		_, err := s.TryAcquire(z.ctx(), 2, 0, 0)
		z.want("TryAcquire of both permits", err, holdfast.ErrNotAcquired)
		z.mustUnlock(h)
		z.wantFree(time.Second, 2)
	})
}

func TestIdleExpiryAddsNoRequestToAShortHold(t *testing.T) {
	onEachSemaphore(t, 0, func(z *sem) {
		before := z.proxy.Seen()["EVALSHA"]
		z.mustUnlock(z.take(z.make(z.client, expiring, twoPermits), 1))
		time.Sleep(idleTime)
		if got := z.proxy.Seen()["EVALSHA"] - before; got != 2 {
			z.Errorf("got %d requests, want 2", got)
		}
	})
}

func TestInvalidIdleExpiry(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := newHazard(t)
		for _, idle := range []time.Duration{-time.Hour, 0, idleTime - 1, 11 * 365 * 24 * time.Hour} {
			_, err := z.client.Semaphore("orders", holdfast.WithIdleExpiry(idle)).Acquire(z.ctx(), 1)
			z.want("Acquire", err, holdfast.ErrInvalidDuration)
			z.want("Wait", z.client.CountDownLatch("orders", holdfast.WithIdleExpiry(idle)).Wait(z.ctx()), holdfast.ErrInvalidDuration)
		}
		_, err := z.client.RLock("orders", expiring).Lock(z.ctx())
		z.wantSaid("Lock", err, "does not support WithIdleExpiry")
		_, err = (*holdfast.Client)(nil).Semaphore("orders", expiring).Acquire(z.ctx(), 1)
		z.wantSaid("Acquire", err, "the client is nil")
	})
}

// onExpiringLatch runs a test in which z.other has the option and has set the count to 2.
func onExpiringLatch(t *testing.T, name string, test func(z *latched)) {
	redistest.RunVirtual(t, name, func(t *testing.T) {
		z := newLatched(t)
		z.other = z.direct().CountDownLatch("orders", expiring)
		z.set(2)
		test(z)
	})
}

func TestAnIdleLatchExpires(t *testing.T) {
	t.Parallel()
	onExpiringLatch(t, "abandoned", func(z *latched) {
		time.Sleep(idleTime / 2)
		z.want("CountDownOnce", z.other.CountDownOnce(z.ctx(), "a"), nil)
		time.Sleep(idleTime / 2)
		if n, err := z.mine.Count(z.ctx()); n != 1 || err != nil {
			z.Errorf("Count: got %d, %v, want 1", n, err)
		}
		z.expiresIn(idleTime / 2)
	})
	onExpiringLatch(t, "opened", func(z *latched) {
		z.want("CountDownOnce", z.other.CountDownOnce(z.ctx(), "a"), nil)
		z.want("CountDown", z.other.CountDown(z.ctx()), nil)
		z.want("Wait", z.other.Wait(z.ctx()), nil)
		time.Sleep(time.Minute + time.Second)
		z.wantNoKeys("*orders*")
	})
	onExpiringLatch(t, "the waiter gives up", func(z *latched) {
		result, cancel := z.inBackground(z.other.Wait)
		time.Sleep(time.Minute)
		cancel()
		z.want("Wait", <-result, context.Canceled)
		time.Sleep(idleTime + time.Second)
		z.wantNoKeys("*orders*")
	})
}

func TestWaitersKeepALatch(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]holdfast.LockOption{
		"notified":                   {expiring},
		"polling":                    {expiring, pollsRarely},
		"without the option":         nil,
		"polling without the option": {pollsRarely},
	} {
		onExpiringLatch(t, name, func(z *latched) {
			z.want("CountDownOnce", z.other.CountDownOnce(z.ctx(), "a"), nil)
			time.Sleep(idleTime - time.Second)
			result, _ := z.inBackground(z.client.CountDownLatch("orders", opts...).Wait)
			time.Sleep(100 * time.Second)
			z.want("CountDownOnce of the same work", z.other.CountDownOnce(z.ctx(), "a"), nil)
			if n, err := z.other.Count(z.ctx()); n != 1 || err != nil || len(result) > 0 {
				z.Fatalf("got a count of %d, %v and %d returned waiters, want 1 and none", n, err, len(result))
			}
			z.want("CountDownOnce", z.other.CountDownOnce(z.ctx(), "b"), nil)
			z.want("Wait", <-result, nil)
		})
	}
	onExpiringLatch(t, "until the polling policy stops", func(z *latched) {
		start := time.Now()
		result, _ := z.inBackground(z.client.CountDownLatch("orders", expiring, pollsRarely).Wait)
		z.want("Wait", <-result, holdfast.ErrNotAcquired)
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
			result, _ := z.inBackground(z.client.CountDownLatch("orders", expiring).Wait)
			z.spoilAll("latch.look", faultproxy.DropRequest)
			time.Sleep(2 * idleTime)
			c.meanwhile(z)
			z.proxy.Decide(nil)
			z.want("Wait", <-result, c.want)
		})
	}
	onExpiringLatch(t, "the wait begins during the outage", func(z *latched) {
		z.spoilAll("latch.look", faultproxy.DropRequest)
		result := make(chan error)
		go func() { result <- z.client.CountDownLatch("orders", expiring).Wait(z.Context()) }()
		time.Sleep(2 * idleTime)
		z.proxy.Decide(nil)
		z.want("Wait", <-result, holdfast.ErrLost)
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
			z, rdb := &hazard{T: t}, connect(t)
			c, hourly := z.newClient(rdb), holdfast.WithIdleExpiry(time.Hour)
			wantTTL := func(key string, want time.Duration) {
				t.Helper()
				if got, err := rdb.PTTL(z.ctx(), key).Result(); got.Round(time.Hour) != want || err != nil {
					t.Errorf("%s: got a TTL of %v, %v, want %v", key, got, err, want)
				}
			}
			for _, s := range []pool{c.Semaphore("gpus", hourly, twoPermits), c.PermitSemaphore("seats", hourly, twoPermits)} {
				h, err := s.Acquire(z.ctx(), 1, holdfast.WithLease(time.Hour))
				if err != nil {
					t.Fatal(err)
				}
				wantTTL(s.Name(), 2*time.Hour)
				z.mustUnlock(h)
				wantTTL(s.Name(), time.Hour)
			}
			run := c.CountDownLatch("run", hourly)
			_, err := run.TrySetCount(z.ctx(), 2)
			z.want("TrySetCount", err, nil)
			z.want("CountDownOnce", run.CountDownOnce(z.ctx(), "a"), nil)
			wantTTL("run", time.Hour)
			z.want("CountDown", run.CountDown(z.ctx()), nil)
			z.want("Wait", run.Wait(z.ctx()), nil)
		})
	}
}
