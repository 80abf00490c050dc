package telemetry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/telemetry"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
	"github.com/holdfast-go/holdfast/tracing"
)

// Short waits and holds, elections and rate limiters are not counted.
func TestLongWaitsAndHoldsAreCountedWhileTheyLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCollector(t), t.Context()
		runLifecycle(c.tracer)
		standby := c.tracer.Acquire(telemetry.ForElection(ctx), "rlock", "leader")
		standby.Waiting()
		standby.Hold("id:1")
		c.tracer.RateLimit(ctx, "ratelimiter", "payments", 1).Waiting()
		wait, hold := c.tracer.Acquire(ctx, "rlock", "orders"), c.tracer.Hold(ctx, nil, "rlock", "orders", "id:2")
		wait.Waiting()

		start, one := time.Now(), map[string]int64{orders: 1}
		for _, step := range []struct {
			age          time.Duration
			waits, holds map[string]int64
		}{
			{9 * time.Minute, nil, nil}, {11 * time.Minute, one, nil}, {59 * time.Minute, one, nil}, {61 * time.Minute, one, one},
		} {
			time.Sleep(step.age - time.Since(start))
			c.wantPoints(tracing.MetricLongWaits, step.waits)
			c.wantPoints(tracing.MetricLongHolds, step.holds)
		}
		wait.End(tracing.NotAcquired, "", false, time.Second, nil)
		hold.End(tracing.Closed)
		c.wantPoints(tracing.MetricLongWaits, map[string]int64{orders: 0})
		c.wantPoints(tracing.MetricLongHolds, map[string]int64{orders: 0})
	})
}

// Of four calls, one times out, one reaches its deadline, one makes a single attempt, and one
// acquires the lock after waiting.
func TestOnlyACallThatWaitedInVainIsAnAbandonedWait(t *testing.T) {
	t.Parallel()
	for kind, open := range fixture.ExclusiveLocks {
		redistest.RunVirtual(t, kind, func(t *testing.T) {
			z, c := fixture.New(t), newCollector(t)
			hold, lock := z.MustLock(open(z.DirectClient(), "orders")), open(z.DirectClient(c.withMeter()), "orders")
			_, err := lock.Lock(z.Context(), holdfast.WithWait(time.Second))
			z.WantError("Lock", err, holdfast.ErrNotAcquired)
			ctx, cancel := context.WithTimeout(z.Context(), time.Second)
			defer cancel()
			_, err = lock.Lock(ctx)
			z.WantError("Lock", err, context.DeadlineExceeded)
			_, err = lock.Lock(z.Context(), fixture.SingleAttempt)
			z.WantError("Lock", err, holdfast.ErrNotAcquired)
			time.AfterFunc(time.Second, func() { _ = hold.Unlock(z.Context()) })
			z.MustUnlock(z.MustLock(lock))

			var got int64
			for _, n := range c.instruments()[tracing.MetricAbandonedWaits].points {
				got += n
			}
			if got != 2 {
				z.Errorf("got %d abandoned waits, want 2", got)
			}
			c.wantPoints(tracing.MetricAcquisitions, map[string]int64{"": 4, "error.type=unavailable": 0})
		})
	}
}
