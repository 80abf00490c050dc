package upgrade

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The older version does not know WithIdleExpiry. It still shares the permits and the
// count, and its operations leave the keys' TTL in place.
func TestAnOlderVersionSharesKeysThatHaveIdleExpiry(t *testing.T) {
	redistest.Long(t)
	server, ctx := redistest.Start(t), t.Context()
	old, rdb := start(t, buildOld(t, "03cc1ee", []string{"main.go", "later_kinds.go"}), server.Addr()), server.Client(t)
	client, err := holdfast.New(rdb)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	want := func(what string, got, want error) {
		t.Helper()
		if !errors.Is(got, want) {
			t.Fatalf("%s: got %v, want %v", what, got, want)
		}
	}
	wantTTL := func(key string) {
		t.Helper()
		if got := rdb.PTTL(ctx, key).Val(); got.Round(time.Hour) != time.Hour {
			t.Errorf("%s: got a TTL of %v, want 1h", key, got)
		}
	}
	hourly, two := holdfast.WithIdleExpiry(time.Hour), holdfast.WithInitialPermits(2)
	counted, ids := client.Semaphore("semaphore", hourly, two), client.PermitSemaphore("permits", hourly, two)
	for kind, tryAcquire := range map[string]func(n int) (holdfast.Hold, error){
		"semaphore": func(n int) (holdfast.Hold, error) { return counted.TryAcquire(ctx, n, 0, 0) },
		"permits":   func(n int) (holdfast.Hold, error) { return ids.TryAcquire(ctx, n, 0, 0) },
	} {
		old.do(kind+"1 lock "+kind+" "+kind, "held") // creates a permanent key
		h, err := tryAcquire(1)
		want("TryAcquire", err, nil)
		old.do(kind+"2 try "+kind+" "+kind, "not acquired")
		want("Unlock", h.Unlock(ctx), nil)
		_, err = tryAcquire(2)
		want("TryAcquire of both permits", err, holdfast.ErrNotAcquired)
		old.do(kind+"1 unlock", "unlocked")
		wantTTL(kind)
	}

	run := client.CountDownLatch("run", hourly)
	_, err = run.TrySetCount(ctx, 2)
	want("TrySetCount", err, nil)
	old.send("wait lock countdown-end run")
	old.do("count lock countdown run", "done")
	wantTTL("run")
	want("CountDown", run.CountDown(ctx), nil)
	old.await("wait", "done")
}
