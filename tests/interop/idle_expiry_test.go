package interop

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// WithIdleExpiry and Redisson's trySetPermits(permits, ttl) both set the key's TTL.
// holdfast keeps a longer TTL, covers the leases of both sides, and restores a TTL that
// Redisson has removed. Java's acquire, release and countDown keep the TTL, and Java can
// set the permits again after the expiry.
func TestIdleExpirySharesTheTTLWithRedisson(t *testing.T) {
	skipInCore(t)
	for _, d := range deployments {
		for name, run := range map[string]func(*syncFixture){
			"Java sets the TTL": ttlFromJava, "Go sets the TTL": ttlFromGo,
			"permits that Java holds": ttlUnderJavaPermits, "latch": ttlOfALatch,
		} {
			t.Run(d.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				f := &syncFixture{T: t, deployment: d, java: d.client(t, "Java", settings{}).(*remoteClient)}
				f.name, f.goSide = fmt.Sprint("idle-", clientNumber.Add(1)), f.client(settings{})
				run(f)
			})
		}
	}
}

// wantTTL checks the TTL of the fixture's key, rounded to hours.
func (f *syncFixture) wantTTL(when string, want time.Duration) {
	f.Helper()
	ms, err := f.deployment.serverOf(f.name).Do(f.Context(), "PTTL", f.name).Int64()
	if got := time.Duration(ms) * time.Millisecond; got.Round(time.Hour) != want || err != nil {
		f.Errorf("TTL %s: got %v, %v, want %v", when, got, err, want)
	}
}

// expire makes the key expire now.
func (f *syncFixture) expire() {
	f.Helper()
	server := f.deployment.serverOf(f.name)
	f.must("PEXPIRE", server.Do(f.Context(), "PEXPIRE", f.name, 1).Err())
	redistest.Eventually(f, redistest.HangTimeout, "the key expires", func() bool {
		return server.Do(f.Context(), "EXISTS", f.name).Val() == int64(0)
	})
}

// holdfast extends a TTL that Java has set if a lease requires it, and never shortens it.
func ttlFromJava(f *syncFixture) {
	ctx := f.Context()
	f.want("semaphore", "setWithTTL", request{Permits: 2, Millis: (5 * time.Hour).Milliseconds()}, "true")

	plain := f.goSide.Semaphore(f.name)
	h, err := plain.Acquire(ctx, 1, holdfast.WithLease(9*time.Hour))
	f.must("Acquire", err)
	f.must("AddPermits", plain.AddPermits(ctx, 1))
	f.wantTTL("without the option", 5*time.Hour)
	f.must("Unlock", h.Unlock(ctx))

	expiring := f.goSide.Semaphore(f.name, holdfast.WithIdleExpiry(time.Hour))
	h, err = expiring.Acquire(ctx, 1)
	f.must("Acquire", err)
	f.must("Unlock", h.Unlock(ctx))
	f.wantTTL("with a shorter idle time", 5*time.Hour)

	_, err = expiring.Acquire(ctx, 1, holdfast.WithLease(9*time.Hour))
	f.must("Acquire", err)
	f.wantTTL("with a longer lease", 10*time.Hour)
	f.want("semaphore", "available", request{}, "2")
}

// Java's acquire and release keep holdfast's TTL. Its addPermits removes the TTL until
// holdfast next uses the semaphore. After the expiry, Java can set the permits again.
func ttlFromGo(f *syncFixture) {
	ctx, s := f.Context(), f.goSide.Semaphore(f.name, holdfast.WithIdleExpiry(time.Hour))
	set := request{Permits: 9, Millis: (5 * time.Hour).Milliseconds()}
	_, err := s.TrySetPermits(ctx, 2)
	f.must("TrySetPermits", err)
	f.want("semaphore", "setWithTTL", set, "false")
	f.want("semaphore", "tryAcquire", request{Permits: 2}, "true")
	f.want("semaphore", "tryAcquire", request{Permits: 1}, "false")
	f.want("semaphore", "release", request{Permits: 2}, "true")
	f.wantTTL("after Java's acquire and release", time.Hour)

	f.want("semaphore", "add", request{Permits: 1}, "true") // removes the TTL
	f.wantTTL("after Java's addPermits", 0)
	h, err := s.Acquire(ctx, 3)
	f.must("Acquire", err)
	f.must("Unlock", h.Unlock(ctx))
	f.wantTTL("after the next use", time.Hour)

	f.expire()
	f.want("semaphore", "setWithTTL", set, "true")
	if free, held, err := s.Permits(ctx); free != 9 || held != 0 || err != nil {
		f.Errorf("Permits: got %d free, %d held, %v, want 9 and 0", free, held, err)
	}
}

// The TTL covers the lease of a permit that Java holds, or ten years if it has none.
func ttlUnderJavaPermits(f *syncFixture) {
	ctx := f.Context()
	s := f.goSide.PermitSemaphore(f.name, holdfast.WithIdleExpiry(time.Hour))
	_, err := s.TrySetPermits(ctx, 2)
	f.must("TrySetPermits", err)
	for lease, want := range map[time.Duration]time.Duration{3 * time.Hour: 4 * time.Hour, 0: (10*365*24 + 1) * time.Hour} {
		ids := f.await(f.begin("permits", "acquire", request{Permits: 1, LeaseMillis: lease.Milliseconds()}))
		h, err := s.Acquire(ctx, 1)
		f.must("Acquire", err)
		f.must("Unlock", h.Unlock(ctx))
		f.wantTTL(fmt.Sprint("under a lease of ", lease), want)
		f.must("Release", s.Release(ctx, strings.Trim(ids, `[]"`)))
		f.wantTTL("after the release", time.Hour)
	}
}

// Java's countDown keeps a latch's TTL, and opens the latch for a Go waiter.
func ttlOfALatch(f *syncFixture) {
	ctx, l := f.Context(), f.goSide.CountDownLatch(f.name, holdfast.WithIdleExpiry(time.Hour))
	_, err := l.TrySetCount(ctx, 2)
	f.must("TrySetCount", err)
	opened := make(chan error, 1)
	go func() { opened <- l.Wait(ctx) }()
	f.awaitSubscribers("redisson_countdownlatch__channel__{"+f.name+"}", 1)
	f.await(f.begin("latch", "countDown", request{}))
	f.wantTTL("after Java's countDown", time.Hour)
	f.await(f.begin("latch", "countDown", request{}))
	f.must("Wait", <-opened)
}
