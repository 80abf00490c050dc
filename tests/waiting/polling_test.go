package waiting

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// A constantPolicy is a backoff policy that returns a constant pause, and stops after a
// given number of pauses.
type constantPolicy struct {
	pause time.Duration
	left  int
	calls *int // counts the calls of NextBackOff
}

func (p *constantPolicy) NextBackOff() time.Duration {
	*p.calls++
	if p.left == 0 {
		return backoff.Stop
	}
	p.left--
	return p.pause
}

func (p *constantPolicy) Reset() {}

// The release does not wake a polling waiter. It acquires at the next attempt that its
// policy schedules, and the call creates the policy only once.
func TestAPollingWaiterAttemptsOnlyWhenItsPolicySpecifies(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		holder := v.NewLink()
		h := v.MustLock(holder, holdfast.WithLease(time.Hour))
		policies, calls := 0, 0
		lock := v.NewLink().Client.RLock("orders", holdfast.WithPolling(func() backoff.BackOff {
			policies++
			return &constantPolicy{pause: 70 * time.Millisecond, left: 100, calls: &calls}
		}))
		start := time.Now()
		time.AfterFunc(time.Second, func() { _ = h.Unlock(context.Background()) })
		got, err := lock.Lock(context.Background())
		if err != nil {
			v.Fatal(err)
		}
		// Attempts are at 0, 70, 140 ... ms; the first one after a second is at 1050.
		if took := time.Since(start); took != 1050*time.Millisecond || policies != 1 || calls != 15 {
			v.Errorf("Lock: got the lock after %v, with %d policies and %d pauses, want 1.05s, 1 and 15", took, policies, calls)
		}
		_ = got.Unlock(context.Background())
	})
}

// A polling call returns ErrNotAcquired exactly when its policy stops, after ten pauses
// of 50 ms, or when its wait ends. At the context's deadline, the error also matches
// DeadlineExceeded.
func TestPollingStopsWithThePolicyTheWaitOrTheContext(t *testing.T) {
	fixture.InBubble(t, func(v *fixture.Bubble) {
		v.MustLock(v.NewLink(), holdfast.WithLease(time.Hour))
		calls := 0
		lock := v.NewLink().Client.RLock("orders", holdfast.WithPolling(func() backoff.BackOff {
			return &constantPolicy{pause: 50 * time.Millisecond, left: 10, calls: &calls}
		}))
		start := time.Now()
		if _, err := lock.Lock(context.Background()); !errors.Is(err, holdfast.ErrNotAcquired) {
			v.Errorf("after the policy stopped: got %v, want ErrNotAcquired", err)
		}
		if took := time.Since(start); took != 500*time.Millisecond {
			v.Errorf("the policy stopped: got %v, want 500ms", took)
		}
		start = time.Now()
		if _, err := lock.TryLock(context.Background(), 120*time.Millisecond, 0); !errors.Is(err, holdfast.ErrNotAcquired) {
			v.Errorf("after the wait timed out: got %v, want ErrNotAcquired", err)
		}
		if took := time.Since(start); took != 120*time.Millisecond {
			v.Errorf("the wait timed out: got %v, want 120ms", took)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 120*time.Millisecond)
		defer cancel()
		if _, err := lock.Lock(ctx); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, holdfast.ErrNotAcquired) {
			v.Errorf("after the deadline: got %v, want DeadlineExceeded and ErrNotAcquired", err)
		}
	})
}

// A polling lock must work without pub/sub, both while it waits and while it is held.
func TestPollingNeverSubscribes(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		rdb := server.Client(t)
		lines := server.Monitor(t)
		holder := fixture.NewClient(t, rdb).RLock("orders")
		h, err := holder.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		lock := fixture.NewClient(t, server.Client(t)).RLock("orders", holdfast.WithPolling(func() backoff.BackOff {
			return backoff.NewConstantBackOff(5 * time.Millisecond)
		}))
		if _, err := lock.TryLock(t.Context(), 100*time.Millisecond, 0); !errors.Is(err, holdfast.ErrNotAcquired) {
			t.Errorf("got %v, want ErrNotAcquired", err)
		}
		if err := h.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
		work := func(context.Context) error {
			time.Sleep(3 * time.Second) // other holders subscribe to forced unlocks by now
			return nil
		}
		if err := lock.Do(t.Context(), work); err != nil {
			t.Error(err)
		}
		for _, line := range lines() {
			if strings.Contains(strings.ToLower(line), `subscribe"`) {
				t.Errorf("got %s, want no subscription", line)
			}
		}
	})
}

// A plain lock gets a fair lock's option, WithPolling(nil) or a nil option. Lock fails
// with an error that names the option and the lock. It also fails if the function of
// WithPolling returns no policy.
func TestUnsupportedAndInvalidLockOptionsAreRejectedByName(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		c := fixture.NewClient(t, redistest.StartMiniredis(t).Client(t))
		for name, opt := range map[string]holdfast.LockOption{
			"WithWaiterLease": holdfast.WithWaiterLease(time.Second),
			"WithPolling":     holdfast.WithPolling(nil),
			"nil":             nil,
		} {
			_, err := c.RLock("orders", opt).Lock(t.Context())
			if err == nil || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "orders") {
				t.Errorf("got %v, want an error that names %s and the lock", err, name)
			}
		}
		none := c.RLock("orders", holdfast.WithPolling(func() backoff.BackOff { return nil }))
		if _, err := none.Lock(t.Context()); err == nil {
			t.Error("a policy function that returns nil: got no error, want one")
		}
	})
}
