package cache

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

const (
	roundTrip = 2500 * time.Microsecond
	loadTime  = time.Second
)

// A remoteStore is a Store whose calls take one round trip.
type remoteStore struct{ values sync.Map }

func (s *remoteStore) Get(_ context.Context, key string) (string, error) {
	time.Sleep(roundTrip)
	if value, ok := s.values.Load(key); ok {
		return value.(string), nil
	}
	return "", ErrMiss
}

func (s *remoteStore) Set(ctx context.Context, key, value string) error {
	time.Sleep(roundTrip)
	s.values.Store(key, value) // a canceled write still takes effect
	return ctx.Err()
}

// newCaches returns the caches of n processes, and the counter of their loads.
func newCaches(t *testing.T, n int) (caches []*Cache, loads *atomic.Int64) {
	first, store := holdfasttest.NewClient(t), new(remoteStore)
	loads = new(atomic.Int64)
	load := func(ctx context.Context, _ string) (string, error) {
		loads.Add(1)
		time.Sleep(loadTime)
		return "42", ctx.Err()
	}
	for range n {
		caches = append(caches, &Cache{Client: holdfasttest.NewPeer(t, first), Store: store, Load: load})
	}
	return caches, loads
}

// With a turn at the lock for each caller, 3,000 reads of the store would take 7.5 s.
func TestAStampedeLoadsOnceAndServesEveryCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caches, loads := newCaches(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), loadTime+300*time.Millisecond)
		defer cancel()
		var callers sync.WaitGroup
		var served atomic.Int64
		for i := range 3000 {
			callers.Go(func() {
				if value, err := caches[i%len(caches)].Get(ctx, "price"); value == "42" && err == nil {
					served.Add(1)
				}
			})
		}
		callers.Wait()
		if served.Load() != 3000 || loads.Load() != 1 {
			t.Errorf("got %d callers served by %d loads, want 3000 by 1", served.Load(), loads.Load())
		}
	})
}

func TestTheFirstCallerDoesNotCancelTheFill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caches, loads := newCaches(t, 1)
		impatient, cancel := context.WithTimeout(t.Context(), loadTime/2)
		defer cancel()
		if _, err := caches[0].Get(impatient, "price"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first caller: got %v, want its deadline", err)
		}
		if value, err := caches[0].Get(t.Context(), "price"); value != "42" || err != nil || loads.Load() != 1 {
			t.Errorf("the second caller: got %q, %v after %d loads, want 42 after 1", value, err, loads.Load())
		}
	})
}

// An interrupted write could take effect after the lock is released.
func TestTheFillsDeadlineDoesNotInterruptTheWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caches, _ := newCaches(t, 1)
		caches[0].Load = func(ctx context.Context, _ string) (string, error) {
			deadline, _ := ctx.Deadline()
			time.Sleep(time.Until(deadline) - roundTrip/2)
			return "42", nil
		}
		if value, err := caches[0].Get(t.Context(), "price"); value != "42" || err != nil {
			t.Errorf("got %q, %v, want 42", value, err)
		}
	})
}

func TestALoadThatEndsAfterTheDeadlineIsNotStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		caches, _ := newCaches(t, 1)
		caches[0].Load = func(ctx context.Context, _ string) (string, error) {
			<-ctx.Done()
			return "42", nil
		}
		if _, err := caches[0].Get(t.Context(), "price"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Get: got %v, want the fill's deadline", err)
		}
		if _, err := caches[0].Store.Get(t.Context(), "price"); !errors.Is(err, ErrMiss) {
			t.Errorf("the store: got %v, want ErrMiss", err)
		}
	})
}

func TestGetFailsOnlyIfTheLoadDidNotComplete(t *testing.T) {
	outage.Run(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		load := func(ctx context.Context, _ string) (string, error) { return "42", s.Work(ctx) }
		_, err := (&Cache{Client: s.Client, Store: new(remoteStore), Load: load}).Get(t.Context(), "price")
		if want := outage.WantError(when); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	})
}
