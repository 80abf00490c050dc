package replication

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// The primary executes each attempt, but the stalled replica acknowledges none. The
// caller returns only after the replica has resumed, and its attempts count once.
func TestAnUnacknowledgedGrantIsNotReturnedAndCountsOnce(t *testing.T) {
	t.Parallel()
	z, log := fixture.NewReplicated(t), &fixture.Log{}
	limiter := z.ConnectTo(z.Server, fixture.WithAck, holdfast.WithLogger(log.Logger())).RateLimiter("orders", 10, time.Hour)
	resume := z.StallReplica(z.Replica)
	done, ctx := make(chan error, 1), z.Ctx()
	go func() { done <- limiter.Acquire(ctx, 3) }() // ends with ctx at the latest

	redistest.Eventually(t, fixture.Timeout, "an attempt has failed", func() bool {
		if len(done) > 0 {
			t.Fatalf("Acquire: got %v while the replica is stalled, want it to wait", <-done)
		}
		return log.CountReported(t, fixture.UnavailableMessage) > 0
	})
	if !z.Exists(keys.RateLog("orders")) {
		t.Fatal("got no grant on the primary, want an unacknowledged one")
	}
	resume()
	z.WantError("Acquire", redistest.Await(t, fixture.Timeout, "Acquire returns", done), nil)
	if free, err := limiter.Available(z.Ctx()); free != 7 || err != nil {
		t.Errorf("Available: got %d, %v, want 7", free, err)
	}
}

// forEachDataLoss runs test in virtual time for a flush and for a restart without
// persistence.
func forEachDataLoss(t *testing.T, test func(z *fixture.Env, lose func()), opts ...holdfast.Option) {
	t.Parallel()
	for name, lose := range map[string]func(*fixture.Env){
		"flush":   func(z *fixture.Env) { z.Exec("FLUSHALL") },
		"restart": func(z *fixture.Env) { z.WantError("Restart", z.Server.Restart(), nil) },
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			z := fixture.New(t, opts...)
			test(z, func() { lose(z) })
		})
	}
}

// Redis loses an exhausted limiter. The recovery delay equals the interval, so neither a
// running nor a new client gets a permit until the lost ones would have returned.
func TestARecoveryDelayKeepsTheRateLimitAcrossDataLoss(t *testing.T) {
	const rate, interval = 4, fixture.RecoveryDelay
	forEachDataLoss(t, func(z *fixture.Env, lose func()) {
		awaitRecovery(z)
		limiter := z.Client.RateLimiter("orders", rate, interval)
		z.WantError("Acquire", limiter.Acquire(z.Ctx(), rate), nil)
		exhausted := time.Now()
		lose()

		err := z.DirectClient(fixture.WithDelay).RateLimiter("orders", rate, interval).TryAcquire(z.Ctx(), 1, 0)
		wantUnavailable(z, "a new client", err, "recovery delay")
		ctx, cancel := context.WithTimeout(context.Background(), 2*interval)
		defer cancel()
		z.WantError("Acquire after the loss", limiter.Acquire(ctx, rate), nil)
		if waited := time.Since(exhausted); waited < interval || waited > interval+2*time.Second {
			z.Errorf("got the next permits after %v, want them after %v", waited, interval)
		}
		z.WantError("TryAcquire beyond the rate", limiter.TryAcquire(z.Ctx(), 1, 0), holdfast.ErrNotAcquired)
	}, fixture.WithDelay)
}

// Without the options, a waiter creates the lost limiter again, with the constructor's
// rate instead of the one that SetRate stored.
func TestALostRateLimiterIsCreatedAgain(t *testing.T) {
	forEachDataLoss(t, func(z *fixture.Env, lose func()) {
		limiter := z.Client.RateLimiter("orders", 4, time.Hour)
		z.WantError("SetRate", limiter.SetRate(z.Ctx(), 1, time.Hour), nil)
		z.WantError("Acquire", limiter.Acquire(z.Ctx(), 1), nil)
		done := make(chan error, 1)
		go func() { done <- limiter.Acquire(z.Context(), 1) }() // ends with the test at the latest
		time.Sleep(time.Second)
		lose()

		z.WantError("the waiter", redistest.Await(z, 6*time.Second, "the waiter returns", done), nil)
		if free, err := limiter.Available(z.Ctx()); free != 3 || err != nil {
			z.Errorf("Available: got %d, %v, want 3", free, err)
		}
	})
}
