package fairlock

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// Two waiters with different waiter leases wait for an hour. The queue never changes, and
// renewals keep the head's entry between 9 s and 15 s from its expiry. After the release,
// both acquire in order and leave no key.
func TestWaitersKeepTheirPositionsForAnHour(t *testing.T) {
	redistest.Long(t)
	fixture.InBubble(t, func(v *fixture.Bubble) {
		h := mustLockFair(v, v.NewLink())
		first := enqueue(v)
		time.Sleep(7 * time.Minute)
		second := enqueue(v, holdfast.WithWaiterLease(7*time.Second))
		queue := queuedOwners(v)
		for range 60 {
			time.Sleep(61 * time.Second) // samples the entry at varying times since its renewal
			if got := queuedOwners(v); !slices.Equal(got, queue) {
				v.Fatalf("the queue: got %v, want %v", got, queue)
			}
			if left := time.Until(entryExpiry(v, queue[0])); left < 9*time.Second || left > 15*time.Second {
				v.Fatalf("the head's entry: got %v until it expires, want 9s to 15s", left)
			}
		}
		release := time.Now()
		unlock(v, h)
		wantAcquiredAt(v, first, release)
		wantAcquiredAt(v, second, first.at)
		wantNoKeys(v)
	})
}
