package inspect_test

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

const prefix = "shop[1]:" // must not be treated as a pattern

// newClient returns a holdfast client whose keys have the prefix.
func newClient(t *testing.T, rdb redis.UniversalClient) *holdfast.Client {
	t.Helper()
	c, err := holdfast.New(rdb, holdfast.WithNameMapper(func(name string) string { return prefix + name }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// hold acquires a lock until the test ends.
func hold(t *testing.T, ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	t.Helper()
	h, err := l.Lock(ctx, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Unlock(context.Background()) })
	return h
}

// startWaiter starts a caller that waits for a lock until the test ends.
func startWaiter(t *testing.T, l holdfast.Lock) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		_, _ = l.Lock(ctx)
	}()
	t.Cleanup(func() { cancel(); <-done })
}

// readLock reads the state of one lock.
func readLock(t *testing.T, r *inspect.Reader, name string) inspect.Lock {
	t.Helper()
	locks, err := r.Locks(t.Context(), name)
	if err != nil || len(locks) != 1 {
		t.Fatalf("%s: got %v, %v, want one lock", name, locks, err)
	}
	return locks[0]
}

func namesOf(locks []inspect.Lock) (names []string) {
	for _, l := range locks {
		names = append(names, l.Name)
	}
	return names
}
