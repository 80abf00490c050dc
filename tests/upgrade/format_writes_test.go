package upgrade

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/holdfast-go/holdfast"
)

const (
	storedLease = 10 * time.Minute // of most stored holds
	storedValue = "10.0.0.7:8080"
	epochMarker = "holdfast_recovery:epoch"
)

var withStoredLease = holdfast.WithLease(storedLease)

// A recorder makes the calls whose keys a snapshot contains. It releases nothing, and its
// waiters wait until the test ends.
type recorder struct {
	*testing.T
	rdb *redis.Client
	// newClient returns a client, which has no client key unless an option names it.
	newClient func(...holdfast.Option) *holdfast.Client
	client    *holdfast.Client
	notes     map[string]string
}

func (r *recorder) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// hold acquires l count times with one owner, which it notes under the lock's name.
func (r *recorder) hold(l holdfast.Lock, count int) (h holdfast.Hold) {
	r.Helper()
	ctx := r.Context()
	for range count {
		var err error
		h, err = l.Lock(ctx, withStoredLease)
		r.must(err)
		ctx = h.Context(ctx)
	}
	r.notes[l.Name()] = h.Owner()
	return h
}

// queue starts a call that waits, and gives it time to join the queue.
func (r *recorder) queue(call func(ctx context.Context)) {
	go call(r.Context()) // ends with the test
	time.Sleep(200 * time.Millisecond)
}

func (r *recorder) queueFor(l holdfast.Lock) {
	r.queue(func(ctx context.Context) { _, _ = l.Lock(ctx) })
}

func writePlainLocks(r *recorder) {
	r.hold(r.client.RLock("plain"), 2)
	_, err := r.client.MultiLock(r.client.RLock("member-1"), r.client.RLock("member-2")).Lock(r.Context(), withStoredLease)
	r.must(err)
}

func writeFairLock(r *recorder) {
	r.hold(r.client.FairLock("fair"), 2)
	r.queueFor(r.newClient().FairLock("fair"))
	r.queueFor(r.newClient().FairLock("fair"))
}

func writeFencedLocks(r *recorder) {
	token, _ := holdfast.FencingToken(r.hold(r.client.FencedLock("fenced"), 2).Context(r.Context()))
	r.notes["fenced.token"] = fmt.Sprint(token)
	h := r.hold(r.client.FencedLock("retained", holdfast.WithTokenRetention(time.Hour)), 1)
	token, _ = holdfast.FencingToken(h.Context(r.Context()))
	r.notes["retained.token"] = fmt.Sprint(token)
	r.must(h.Unlock(r.Context()))
}

func writeReadWriteLocks(r *recorder) {
	r.hold(r.client.ReadWriteLock("read").ReadLock(), 2)
	_, err := r.newClient().ReadWriteLock("read").ReadLock().Lock(r.Context(), holdfast.WithLease(storedLease/2))
	r.must(err)
	write := r.client.ReadWriteLock("write")
	_, err = write.ReadLock().Lock(r.hold(write.WriteLock(), 2).Context(r.Context()), withStoredLease)
	r.must(err)
}

func writeWaitingWriter(r *recorder) {
	r.hold(r.client.ReadWriteLock("awaited").ReadLock(), 1)
	r.queueFor(r.newClient().ReadWriteLock("awaited").WriteLock())
}

func writeSemaphores(r *recorder) {
	five := holdfast.WithInitialPermits(5)
	_, err := r.client.Semaphore("semaphore", five).Acquire(r.Context(), 2, withStoredLease)
	r.must(err)
	for _, note := range []string{"permits.first", "permits.second"} {
		h, err := r.client.PermitSemaphore("permits", five).Acquire(r.Context(), 1, withStoredLease)
		r.must(err)
		r.notes[note] = h.Owner()
	}
}

func writeLatches(r *recorder) {
	for name, count := range map[string]int{"latch": 3, "opened": 1} {
		latch := r.client.CountDownLatch(name)
		_, err := latch.TrySetCount(r.Context(), count)
		r.must(err)
		r.must(latch.CountDownOnce(r.Context(), "first"))
	}
}

func writePlaceholders(r *recorder) {
	token, err := holdfast.GiveAway(r.Context(), r.hold(r.client.RLock("transfer"), 1), storedLease)
	r.must(err)
	r.notes["transfer"] = token
	h, err := r.client.RLock("minimum").Lock(r.Context(), holdfast.WithMinHold(storedLease))
	r.must(err)
	r.notes["minimum"] = h.Owner()
	r.must(h.Unlock(r.Context()))
}

func writeLockDelay(r *recorder) {
	_ = r.client.RLock("delayed").Do(r.Context(), func(context.Context) error { return context.Canceled }, holdfast.WithLockDelay(storedLease))
}

// writeClientKeys makes billing hold "traced" in a sampled span. shop waits for that lock
// while it holds "outer".
func writeClientKeys(r *recorder) {
	provider := sdktrace.NewTracerProvider()
	billing := r.newClient(holdfast.WithClientInfo("billing"), holdfast.WithTracerProvider(provider))
	ctx, span := provider.Tracer("").Start(r.Context(), "request")
	r.notes["traced.trace"] = span.SpanContext().TraceID().String()
	_, err := billing.RLock("traced").Lock(ctx, withStoredLease)
	r.must(err)
	shop := r.newClient(holdfast.WithClientInfo("shop"))
	r.queue(func(ctx context.Context) {
		_ = shop.RLock("outer").Do(ctx, func(ctx context.Context) error {
			_, err := shop.RLock("traced").Lock(ctx)
			return err
		}, withStoredLease)
	})
}

func writeAdvisoryQueues(r *recorder) {
	r.hold(r.client.RLock("queued"), 1)
	r.queueFor(r.newClient(holdfast.WithClientID("first")).RLock("queued"))
	r.queueFor(r.newClient(holdfast.WithClientID("second")).RLock("queued"))

	_, err := r.client.Semaphore("reserved", holdfast.WithInitialPermits(2)).Acquire(r.Context(), 2, withStoredLease)
	r.must(err)
	waiter := r.newClient(holdfast.WithClientID("third")).Semaphore("reserved")
	r.queue(func(ctx context.Context) { _, _ = waiter.Acquire(ctx, 1) })
}

func writeIdleExpiry(r *recorder) {
	idle, five := holdfast.WithIdleExpiry(time.Hour), holdfast.WithInitialPermits(5)
	_, err := r.client.Semaphore("idle-semaphore", idle, five).Acquire(r.Context(), 2, withStoredLease)
	r.must(err)
	_, err = r.client.PermitSemaphore("idle-permits", idle, five).Acquire(r.Context(), 2, withStoredLease)
	r.must(err)
	latch := r.client.CountDownLatch("idle-latch", idle)
	_, err = latch.TrySetCount(r.Context(), 3)
	r.must(err)
	r.must(latch.CountDownOnce(r.Context(), "first"))
}

func writeRecoveryMarker(r *recorder) {
	_, _ = r.newClient(holdfast.WithRecoveryDelay(time.Hour)).RLock("delayed").TryLock(r.Context(), 0, 0) // refused
}

// withGracedPrefix gives a client its own epoch marker, so that its grace period does not
// affect the other stored objects.
var withGracedPrefix = holdfast.WithNameMapper(func(name string) string { return "graced:" + name })

// writeEpochMarkers writes one marker without a grace period, and one with a period of an
// hour. To a holder, a deleted marker looks like a flush.
func writeEpochMarkers(r *recorder) {
	r.hold(r.client.RLock("marked"), 1)
	graced := r.newClient(withGracedPrefix, holdfast.WithFailoverGrace(time.Hour))
	r.hold(graced.RLock("survivor"), 1)
	r.must(r.rdb.Del(r.Context(), "graced:"+epochMarker).Err())
	_ = meetGrace(r.Context(), graced.RLock("refused"))
}

// withPromotedPrefix is like withGracedPrefix, for the marker of writeFailoverPeriod.
var withPromotedPrefix = holdfast.WithNameMapper(func(name string) string { return "promoted:" + name })

// writeFailoverPeriod writes a grace period of an hour that awaits a receipt, because the marker has
// named another master.
func writeFailoverPeriod(r *recorder) {
	marker := "promoted:" + epochMarker
	r.must(r.rdb.HSet(r.Context(), marker, "epoch", "EARLIER aaaaaaaaaaaa bbbbbbbbbbbb 0 * 0").Err())
	r.must(r.rdb.Expire(r.Context(), marker, time.Minute).Err())
	_ = meetGrace(r.Context(), r.newClient(withPromotedPrefix, holdfast.WithFailoverGrace(time.Hour)).RLock("refused"))
}

// meetGrace returns the error of a call that does not outlast a grace period.
func meetGrace(ctx context.Context, l holdfast.Lock) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	_, err := l.Lock(ctx)
	return err
}

func writeValues(r *recorder) {
	with := holdfast.WithValue(storedValue)
	r.hold(r.client.RLock("plain-value", with), 1)
	r.hold(r.client.FairLock("fair-value", with), 1)
	r.hold(r.client.FencedLock("fenced-value", with), 1)
	r.hold(r.client.ReadWriteLock("write-value", with).WriteLock(), 1)
}

func writeRateLimiters(r *recorder) {
	limiter := r.client.RateLimiter("limiter", 4, time.Hour, holdfast.WithIdleExpiry(2*time.Hour))
	r.must(limiter.Acquire(r.Context(), 2))
	r.must(limiter.Acquire(r.Context(), 1))
	r.must(limiter.SetRate(r.Context(), 5, time.Hour))

	// Only Redisson creates a per-client limiter.
	r.must(r.rdb.HSet(r.Context(), "per-client", "rate", 5, "interval", time.Hour.Milliseconds(), "type", 1).Err())
	r.must(r.newClient(holdfast.WithClientID("first")).RateLimiter("per-client", 5, time.Hour).Acquire(r.Context(), 3))

	claimed := r.newClient().RateLimiter("claimed", 5, time.Hour)
	r.must(claimed.Acquire(r.Context(), 3))
	r.queue(func(ctx context.Context) { _ = claimed.Acquire(ctx, 4) })
}

// writeRateOrigins also shortens an interval, which forgets a grant of 3.
func writeRateOrigins(r *recorder) {
	r.must(r.client.RateLimiter("from-set-rate", 5, time.Hour).SetRate(r.Context(), 5, time.Hour))
	r.must(r.client.RateLimiter("from-constructor", 5, time.Hour).Acquire(r.Context(), 3))
	time.Sleep(10 * time.Millisecond)
	r.must(r.client.RateLimiter("from-constructor", 5, time.Millisecond).Acquire(r.Context(), 1))
}

func writeTwins(r *recorder) {
	_, err := r.client.Semaphore("twin").TrySetPermits(r.Context(), 1)
	r.must(err)
	_, err = r.client.Semaphore("{twin}", holdfast.WithInitialPermits(1)).Acquire(r.Context(), 1, withStoredLease)
	r.must(err)
}
