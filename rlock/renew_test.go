package rlock

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/script"
)

// An owner with a long fixed lease may be renewed hundreds of times for a second hold
// with a short lease. Losing a fraction of a millisecond each time would soon exceed the
// margin of the trust window.
func TestRepeatedRenewalsDoNotShortenALongerLease(t *testing.T) {
	redistest.OnEachBackend(t, func(t *testing.T, rdb *redis.Client) {
		sender := script.NewSender(rdb, script.NewProgram(Verbs()...))
		defer sender.Close()
		do := func(op script.Op) { <-sender.Start(op).Done }
		start := time.Now()
		do(Driver{}.Acquire(key, me, 30*second, 0))
		for range 300 {
			do(Driver{}.Renew(key, me, time.Second))
		}
		left, err := rdb.PTTL(t.Context(), key).Result()
		if lasts := time.Since(start) + left + time.Millisecond; err != nil || lasts < 30*second { // PTTL rounds down
			t.Errorf("got a lease of %v (%v), want 30s", lasts, err)
		}
	})
}
