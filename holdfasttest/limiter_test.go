package holdfasttest_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

func wantAvailable(t *testing.T, l *holdfast.RateLimiter, want int) {
	t.Helper()
	if got, err := l.Available(t.Context()); got != want || err != nil {
		t.Fatalf("available: got %d, %v, want %d", got, err, want)
	}
}

func take(t *testing.T, l *holdfast.RateLimiter, n int) {
	t.Helper()
	wantError(t, "acquire", l.TryAcquire(t.Context(), n, 0), nil)
}

// differs compares durations, but only in virtual time. In memory they must be exact. A
// real server has a network delay, and a clock that advances in milliseconds.
func differs(t *testing.T, got, want time.Duration) bool {
	if strings.HasSuffix(t.Name(), "_on_Redis") {
		return (got - want).Abs() > 5*time.Millisecond
	}
	return inBubble() && got != want
}

func wantRefused(t *testing.T, l *holdfast.RateLimiter, n int, retryAfter time.Duration) {
	t.Helper()
	var refusal *holdfast.RateLimitError
	if err := l.TryAcquire(t.Context(), n, 0); !errors.As(err, &refusal) || differs(t, refusal.RetryAfter, retryAfter) {
		t.Fatalf("got %v, want a RateLimitError with a retry after %v", err, retryAfter)
	}
}

// startAcquire returns a function that waits for the permits and returns how long that took.
func startAcquire(t *testing.T, l *holdfast.RateLimiter, n int) (await func() time.Duration) {
	start, took := time.Now(), make(chan time.Duration, 1)
	go func() { // ends with the test
		if err := l.Acquire(t.Context(), n); err != nil {
			t.Errorf("acquire %d: %v", n, err)
		}
		took <- time.Since(start)
	}()
	if inBubble() {
		synctest.Wait()
	}
	return func() time.Duration { return <-took }
}

func wantWait(t *testing.T, await func() time.Duration, want time.Duration) {
	t.Helper()
	if got := await(); differs(t, got, want) {
		t.Errorf("wait: got %v, want %v", got, want)
	}
}

func TestRateLimiterWorksInRealTime(t *testing.T) {
	t.Parallel()
	client := holdfasttest.NewClient(t)
	fast := client.RateLimiter("fast", 2, 20*time.Millisecond)
	for range 5 {
		startAcquire(t, fast, 1)()
	}
	slow := client.RateLimiter("slow", 2, time.Hour)
	take(t, slow, 1)
	free := holdfasttest.Busy(t, slow)
	await := startAcquire(t, slow, 1)
	wantRefused(t, slow, 1, 0)
	free()
	await()
	wantAvailable(t, slow, 0)
}

func TestRateLimiterWaitsThroughAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		l := client.RateLimiter("api", 2, time.Minute)
		take(t, l, 1)
		holdfasttest.Down(t, client)
		wantError(t, "a single attempt", l.TryAcquire(t.Context(), 1, 0), holdfast.ErrUnavailable)
		free := holdfasttest.Busy(t, l)
		await := startAcquire(t, l, 1)
		time.Sleep(995 * time.Millisecond)
		free()
		holdfasttest.Up(t, client)
		wantWait(t, await, time.Second) // the next retry
		wantRefused(t, l, 1, 59*time.Second)
	})
}

func TestBusyRateLimiterGrantsNothingUntilItIsFreed(t *testing.T) {
	t.Parallel()
	const interval = 10 * time.Second
	for name, meanwhile := range map[string]func(*testing.T, *holdfast.RateLimiter){
		"idle beyond its expiry": func(*testing.T, *holdfast.RateLimiter) { time.Sleep(time.Hour) },
		"rate is raised": func(t *testing.T, l *holdfast.RateLimiter) {
			wantError(t, "set rate", l.SetRate(t.Context(), 1_000_000, interval), nil)
			wantRefused(t, l, 1, interval)
			wantError(t, "set rate", l.SetRate(t.Context(), 3, interval), nil)
		},
		"deleted": func(t *testing.T, l *holdfast.RateLimiter) {
			_, err := l.Delete(t.Context())
			wantError(t, "delete", err, nil)
		},
	} {
		virtual(t, name, func(t *testing.T) {
			client := holdfasttest.NewClient(t)
			l := client.RateLimiter("api", 3, interval, holdfast.WithIdleExpiry(time.Minute))
			take(t, l, 1)
			free := holdfasttest.Busy(t, l)
			meanwhile(t, l)
			wantAvailable(t, l, 0)
			wantRefused(t, l, 1, interval)
			own, peer := startAcquire(t, l, 2), startAcquire(t, holdfasttest.NewPeer(t, client).RateLimiter("api", 3, interval), 1)
			const busyFor = 2*time.Minute + 1234*time.Millisecond
			time.Sleep(busyFor)
			free()
			wantWait(t, own, busyFor)
			wantWait(t, peer, busyFor)
			free()
			wantRefused(t, l, 1, interval)
		})
	}
	virtual(t, "unused", func(t *testing.T) {
		l := holdfasttest.NewClient(t).RateLimiter("api", 3, interval)
		free := holdfasttest.Busy(t, l)
		wantAvailable(t, l, 0)
		free()
		take(t, l, 3)
	})
}
