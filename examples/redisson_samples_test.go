package examples_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

// A sample is Go code from a guide that guards work with target.
type sample struct {
	target holdfasttest.Target
	run    func(ctx context.Context, work task) error
}

// ports returns the samples of docs/redisson.md by name, including the lock types of its
// table.
func ports(client *holdfast.Client) map[string]sample {
	order, prices := client.RLock("lock:order"), client.ReadWriteLock("lock:prices")
	do := func(lock holdfast.Lock) sample {
		return sample{lock, func(ctx context.Context, work task) error { return lock.Do(ctx, work) }}
	}
	permits := client.PermitSemaphore("semaphore:seats", holdfast.WithInitialPermits(3))
	return map[string]sample{
		"lock":    {order, func(ctx context.Context, work task) error { return portLock(ctx, client, work) }},
		"tryLock": {order, func(ctx context.Context, work task) error { return portTryLock(ctx, order, work) }},
		"hold count": {order, func(ctx context.Context, work task) error {
			return portHoldCount(ctx, order, func(ctx context.Context, _ int) error { return work(ctx) })
		}},
		"reentry": {order, func(ctx context.Context, work task) error {
			return portReentry(ctx, order, work, func(context.Context) error { return nil })
		}},
		"utility class": {order, func(ctx context.Context, work task) error {
			return portUtility(ctx, client, "lock:order", work)
		}},
		"multi": {client.RLock("lock:seat:3"), func(ctx context.Context, work task) error {
			return portMultiLock(ctx, client, []string{"7", "3"}, work)
		}},
		"fair":  do(client.FairLock("lock:queue")),
		"read":  do(prices.ReadLock()),
		"write": do(prices.WriteLock()),
		"fenced": {client.FencedLock("lock:ledger"), func(ctx context.Context, work task) error {
			return portFencedLock(ctx, client, func(ctx context.Context, _ int64) error { return work(ctx) })
		}},
		"semaphore": {
			client.Semaphore("semaphore:gpus"),
			func(ctx context.Context, work task) error { return portSemaphore(ctx, client, work) },
		},
		"permit semaphore": {permits, func(ctx context.Context, work task) error { return permits.Do(ctx, 1, work) }},
	}
}

// forEachPort runs test for each sample in virtual time. Afterwards it ends any outage
// and checks that the sample works again, which shows that nothing stayed locked.
func forEachPort(t *testing.T, test func(*testing.T, *holdfast.Client, sample)) {
	t.Parallel()
	for name := range ports(holdfasttest.NewClient(t)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				client := holdfasttest.NewClient(t, holdfast.WithRetry(everySecond))
				p := ports(client)[name]
				test(t, client, p)

				holdfasttest.Up(t, client)
				time.Sleep(5 * time.Second) // background retries, well within the lease
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := p.run(ctx, func(context.Context) error { return nil }); err != nil {
					t.Errorf("after the failure: got %v, want nil", err)
				}
				synctest.Wait()
			})
		})
	}
}

// Each sample returns ErrUnavailable, not ErrLost, and works again after the outage.
func TestRedissonSamplesSkipTheWorkWhileRedisIsDown(t *testing.T) {
	forEachPort(t, func(t *testing.T, client *holdfast.Client, p sample) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		holdfasttest.Down(t, client)
		err := p.run(ctx, func(context.Context) error {
			t.Error("the work ran without the lock")
			return nil
		})
		if !errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrLost) {
			t.Errorf("got %v, want only ErrUnavailable", err)
		}
	})
}

// The work's context is canceled within the default lease of 30 s. Each sample returns
// ErrLost, and works again after the outage.
func TestRedissonSamplesStopTheWorkDuringAnOutage(t *testing.T) {
	forEachPort(t, func(t *testing.T, client *holdfast.Client, p sample) {
		err := p.run(t.Context(), func(ctx context.Context) error {
			holdfasttest.Down(t, client)
			select {
			case <-ctx.Done():
			case <-time.After(30 * time.Second):
				t.Error("the work was not canceled before its lease expired")
			}
			return ctx.Err()
		})
		if !errors.Is(err, holdfast.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}

// Each sample returns ErrLost although the work returns nil, and works again afterwards.
func TestRedissonSamplesReportALossThatTheWorkIgnores(t *testing.T) {
	forEachPort(t, func(t *testing.T, _ *holdfast.Client, p sample) {
		err := p.run(t.Context(), func(context.Context) error {
			holdfasttest.Lose(t, p.target)
			return nil
		})
		if !errors.Is(err, holdfast.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}

// Only the release fails, so each sample returns nil. It works again after the outage.
func TestRedissonSamplesSucceedIfRedisFailsAfterTheWork(t *testing.T) {
	forEachPort(t, func(t *testing.T, client *holdfast.Client, p sample) {
		err := p.run(t.Context(), func(context.Context) error {
			holdfasttest.Down(t, client)
			return nil
		})
		if err != nil {
			t.Errorf("got %v, want nil", err)
		}
	})
}

// The goroutine that the sample starts does not reenter the lock: it runs only after the
// holder's work has ended.
func TestRedissonReentrySampleKeepsTheGoroutineWaiting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lock := holdfasttest.NewClient(t).RLock("lock:order")
		audited := make(chan time.Time, 1)
		var worked time.Time
		type requestKey struct{}
		err := portReentry(context.WithValue(t.Context(), requestKey{}, "42"), lock, func(context.Context) error {
			time.Sleep(time.Minute)
			worked = time.Now()
			return nil
		}, func(ctx context.Context) error {
			if ctx.Err() != nil || ctx.Value(requestKey{}) != "42" {
				t.Errorf("got %v and the value %v, want a live context with the request's values", ctx.Err(), ctx.Value(requestKey{}))
			}
			audited <- time.Now()
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if early := worked.Sub(<-audited); early > 0 {
			t.Errorf("the goroutine entered %v before the work ended", early)
		}
		synctest.Wait()
	})
}

// The second call fails and runs its deferred unlock, once with an unrelated context and once
// as asynchronous work of the holder.
func TestRedissonUtilitySampleReleasesNothingAfterAFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		err := portUtility(t.Context(), client, "lock:order", func(held context.Context) error {
			for _, ctx := range []context.Context{t.Context(), holdfast.WithoutHolds(held)} {
				if err := portUtility(ctx, client, "lock:order", nil); !errors.Is(err, holdfast.ErrNotAcquired) {
					t.Errorf("the second call: got %v, want ErrNotAcquired", err)
				}
			}
			if isHeld, err := client.RLock("lock:order").IsHeld(held); !isHeld {
				t.Errorf("the first call: got false, %v, want it to hold the lock still", err)
			}
			return nil
		})
		if err != nil {
			t.Errorf("got %v, want nil", err)
		}
	})
}

// Java's work would finish without the lock.
func TestRedissonTryLockSampleCancelsWorkThatOutlastsItsLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := portTryLock(t.Context(), holdfasttest.NewClient(t).RLock("lock:order"), func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		})
		if took := time.Since(began); !errors.Is(err, holdfast.ErrLost) || took > 30*time.Second {
			t.Errorf("got %v after %v, want ErrLost within the lease of 30s", err, took)
		}
	})
}

// If Redis is down at the start, the sample returns ErrUnavailable and starts no workers.
// Once it waits, it outlasts an outage before each count-down and one after the last, and
// returns nil only after all three parts have been counted.
func TestRedissonLatchSampleSurvivesOutages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t, holdfast.WithRetry(everySecond))
		latch := client.CountDownLatch("latch:import")

		holdfasttest.Down(t, client)
		err := portLatch(t.Context(), client, func() { t.Error("the workers started without a count") })
		if !errors.Is(err, holdfast.ErrUnavailable) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
		holdfasttest.Up(t, client)

		done := make(chan error, 1)
		go func() { done <- portLatch(t.Context(), client, func() {}) }()
		synctest.Wait()
		for _, part := range []string{"users", "orders", "invoices"} {
			holdfasttest.Down(t, client)
			if err := latch.CountDownOnce(t.Context(), part); !errors.Is(err, holdfast.ErrUnavailable) {
				t.Errorf("got %v, want ErrUnavailable", err)
			}
			if len(done) > 0 {
				t.Fatalf("Wait returned %v before %q was counted", <-done, part)
			}
			holdfasttest.Up(t, client)
			if err := latch.CountDownOnce(t.Context(), part); err != nil {
				t.Fatal(err)
			}
		}
		// The count is zero now, but the waiter may only learn that after this outage.
		holdfasttest.Down(t, client)
		time.Sleep(10 * time.Second)
		holdfasttest.Up(t, client)
		if err := <-done; err != nil {
			t.Errorf("got %v, want nil", err)
		}
	})
}

// docs/redisson.md describes both behaviors.
func TestAMultiLockMergesDuplicateMembersAndAQuorumLockRejectsThem(t *testing.T) {
	t.Parallel()
	client := holdfasttest.NewClient(t)
	a, b := client.RLock("lock:a"), holdfasttest.NewClient(t).RLock("lock:a")

	err := client.MultiLock(a, client.RLock("lock:a")).Do(t.Context(), func(held context.Context) error {
		count, err := a.HoldCount(held)
		if count != 1 {
			t.Errorf("got %d holds of a duplicate member, want 1", count)
		}
		return err
	})
	if err != nil {
		t.Errorf("multi lock: got %v, want nil", err)
	}
	if _, err := client.RedLock(a, a, b).TryLock(t.Context(), 0, 0); err == nil || errors.Is(err, holdfast.ErrNotAcquired) {
		t.Errorf("quorum lock: got %v, want an error about its members", err)
	}
}

// As docs/redisson.md warns, a wait of 5 that is copied from Java means 5 ns.
func TestTryLockWithAUnitlessWaitReturnsImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lock := holdfasttest.NewClient(t).RLock("lock:order")
		holdfasttest.Busy(t, lock)
		began := time.Now()
		if _, err := lock.TryLock(t.Context(), 5, 0); !errors.Is(err, holdfast.ErrNotAcquired) || time.Since(began) != 0 {
			t.Errorf("got %v after %v, want ErrNotAcquired immediately", err, time.Since(began))
		}
	})
}

// everySecond is a retry policy that keeps long outages cheap in virtual time.
func everySecond() backoff.BackOff { return backoff.NewConstantBackOff(time.Second) }
