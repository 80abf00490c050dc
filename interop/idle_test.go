package interop

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// WithIdleExpiry and Redisson's trySetPermits(permits, ttl) share a key's TTL.
func TestIdleExpiry(t *testing.T) {
	skipInCore(t)
	for _, s := range sites {
		for name, play := range map[string]func(*pair){
			"Java sets the TTL": ttlFromJava, "Go sets the TTL": ttlFromGo,
			"permits that Java holds": ttlUnderJavaPermits, "latch": ttlOfALatch,
		} {
			t.Run(s.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				p := &pair{T: t, site: s, java: s.client(t, "Java", settings{}).(*remoteClient)}
				p.name, p.goes = fmt.Sprint("idle-", clientNumber.Add(1)), p.client(settings{})
				play(p)
			})
		}
	}
}

// wantTTL compares the TTL of the pair's key, rounded to hours.
func (p *pair) wantTTL(when string, want time.Duration) {
	p.Helper()
	ms, err := p.site.of(p.name).Do(p.Context(), "PTTL", p.name).Int64()
	if got := time.Duration(ms) * time.Millisecond; got.Round(time.Hour) != want || err != nil {
		p.Errorf("TTL %s: got %v, %v, want %v", when, got, err, want)
	}
}

// expire lets the rest of the TTL pass.
func (p *pair) expire() {
	p.Helper()
	server := p.site.of(p.name)
	p.fine("PEXPIRE", server.Do(p.Context(), "PEXPIRE", p.name, 1).Err())
	redistest.Eventually(p, redistest.HangTimeout, "the key expires", func() bool {
		return server.Do(p.Context(), "EXISTS", p.name).Val() == int64(0)
	})
}

func ttlFromJava(p *pair) {
	ctx := p.Context()
	p.want("semaphore", "setWithTTL", request{Permits: 2, Millis: (5 * time.Hour).Milliseconds()}, "true")

	plain := p.goes.Semaphore(p.name)
	h, err := plain.Acquire(ctx, 1, holdfast.WithLease(9*time.Hour))
	p.fine("Acquire", err)
	p.fine("AddPermits", plain.AddPermits(ctx, 1))
	p.wantTTL("without the option", 5*time.Hour)
	p.fine("Unlock", h.Unlock(ctx))

	expiring := p.goes.Semaphore(p.name, holdfast.WithIdleExpiry(time.Hour))
	h, err = expiring.Acquire(ctx, 1)
	p.fine("Acquire", err)
	p.fine("Unlock", h.Unlock(ctx))
	p.wantTTL("with a shorter idle time", 5*time.Hour)

	_, err = expiring.Acquire(ctx, 1, holdfast.WithLease(9*time.Hour))
	p.fine("Acquire", err)
	p.wantTTL("with a longer lease", 10*time.Hour)
	p.want("semaphore", "available", request{}, "2")
}

func ttlFromGo(p *pair) {
	ctx, s := p.Context(), p.goes.Semaphore(p.name, holdfast.WithIdleExpiry(time.Hour))
	set := request{Permits: 9, Millis: (5 * time.Hour).Milliseconds()}
	_, err := s.TrySetPermits(ctx, 2)
	p.fine("TrySetPermits", err)
	p.want("semaphore", "setWithTTL", set, "false")
	p.want("semaphore", "tryAcquire", request{Permits: 2}, "true")
	p.want("semaphore", "tryAcquire", request{Permits: 1}, "false")
	p.want("semaphore", "release", request{Permits: 2}, "true")
	p.wantTTL("after Java's acquire and release", time.Hour)

	p.want("semaphore", "add", request{Permits: 1}, "true") // removes the TTL
	p.wantTTL("after Java's addPermits", 0)
	h, err := s.Acquire(ctx, 3)
	p.fine("Acquire", err)
	p.fine("Unlock", h.Unlock(ctx))
	p.wantTTL("after the next use", time.Hour)

	p.expire()
	p.want("semaphore", "setWithTTL", set, "true")
	if free, held, err := s.Permits(ctx); free != 9 || held != 0 || err != nil {
		p.Errorf("Permits: got %d free, %d held, %v, want 9 and 0", free, held, err)
	}
}

func ttlUnderJavaPermits(p *pair) {
	ctx := p.Context()
	s := p.goes.PermitSemaphore(p.name, holdfast.WithIdleExpiry(time.Hour))
	_, err := s.TrySetPermits(ctx, 2)
	p.fine("TrySetPermits", err)
	for lease, want := range map[time.Duration]time.Duration{3 * time.Hour: 4 * time.Hour, 0: (10*365*24 + 1) * time.Hour} {
		ids := p.says(p.begin("permits", "acquire", request{Permits: 1, LeaseMillis: lease.Milliseconds()}))
		h, err := s.Acquire(ctx, 1)
		p.fine("Acquire", err)
		p.fine("Unlock", h.Unlock(ctx))
		p.wantTTL(fmt.Sprint("under a lease of ", lease), want)
		p.fine("Release", s.Release(ctx, strings.Trim(ids, `[]"`)))
		p.wantTTL("after the release", time.Hour)
	}
}

func ttlOfALatch(p *pair) {
	ctx, l := p.Context(), p.goes.CountDownLatch(p.name, holdfast.WithIdleExpiry(time.Hour))
	_, err := l.TrySetCount(ctx, 2)
	p.fine("TrySetCount", err)
	opened := make(chan error, 1)
	go func() { opened <- l.Wait(ctx) }()
	p.listens("redisson_countdownlatch__channel__{"+p.name+"}", 1)
	p.says(p.begin("latch", "countDown", request{}))
	p.wantTTL("after Java's countDown", time.Hour)
	p.says(p.begin("latch", "countDown", request{}))
	p.fine("Wait", <-opened)
}
