package holding_test

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/locking"
)

// What has another type is not ours any more, and nothing is left to be released.
func TestUnlockOfAKeyOfAnotherTypeIsALoss(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(b *bench) {
		h := b.hold(0)
		for _, rdb := range b.servers {
			if err := rdb.Set(b.Context(), name, "theirs", 0).Err(); err != nil {
				b.Fatal(err)
			}
		}
		b.want("Unlock", h.Unlock(b.Context()), locking.ErrLost)
		b.want("Err", h.Err(), locking.ErrLost)
		b.closes()
		for _, rdb := range b.servers {
			if got := rdb.Get(b.Context(), name).Val(); got != "theirs" {
				b.Errorf("the foreign key: got %q, want it untouched", got)
			}
		}
	})
}

// The same, told to Extend and to the watchdog.
func TestAKeyOfAnotherTypeIsALossAtTheNextRenewal(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(b *bench) {
		h := b.hold(0)
		for _, rdb := range b.servers {
			if err := rdb.Set(b.Context(), name, "theirs", 0).Err(); err != nil {
				b.Fatal(err)
			}
		}
		b.want("Extend", h.Extend(b.Context(), time.Minute), locking.ErrLost)
	})
	redistest.RunVirtual(t, "watchdog", func(t *testing.T) {
		w := newWorld(t, 3*time.Second)
		start := time.Now()
		h := w.must(w.ours.Lock(w.ctx()))
		if err := w.server.Do(w.ctx(), "SET", name, "theirs").Err(); err != nil {
			t.Fatal(err)
		}
		<-h.Done()
		if took := time.Since(start); took > 1100*time.Millisecond {
			t.Errorf("the watchdog was told after %v, want the next renewal", took)
		}
	})
}

// It is the queue that has another type, and not the lock: that is still ours.
func TestUnlockOfAFairLockWhoseQueueHasAnotherType(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(b *bench) {
		if b.kind != "fair" {
			return
		}
		h := b.hold(0)
		queue := "redisson_lock_queue:{" + name + "}"
		if err := b.servers[0].Set(b.Context(), queue, "theirs", 0).Err(); err != nil {
			b.Fatal(err)
		}
		if err := h.Unlock(b.Context()); !redis.HasErrorPrefix(err, "WRONGTYPE") {
			b.Errorf("Unlock: got %v, want WRONGTYPE", err)
		}
		b.servers[0].Del(b.Context(), queue)
		redistest.Eventually(b.T, 5*time.Second, "the lock is released in the background", func() bool { return b.keys() == 0 })
	})
}
