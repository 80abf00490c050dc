package redistest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// The polling interval starts at minPollInterval and grows to maxPollInterval.
const (
	minPollInterval = 5 * time.Millisecond
	maxPollInterval = 50 * time.Millisecond
)

// HangTimeout bounds a single step of a test in real time, only to catch a hang. It
// is shorter than the default lease, so that expiry cannot hide a missing release.
const HangTimeout = 20 * time.Second

// ShortLease is the shortest lease or wait for a test in real time whose subject is
// expiry. It equals the library's own reply timeout.
const ShortLease = 3 * time.Second

// Lease returns d in virtual time, and at least ShortLease in real time. Fixtures
// that run in both use it for leases and timeouts within which Redis must reply.
func Lease(d time.Duration) time.Duration {
	if simnet.Virtual() {
		return d
	}
	return max(d, ShortLease)
}

// Limit returns the timeout for a step that should take at most d. In virtual time that
// is d. In real time a duration depends on the machine's load, so it is at least
// HangTimeout.
func Limit(d time.Duration) time.Duration {
	if simnet.Virtual() {
		return d
	}
	return max(d, HangTimeout)
}

// Await returns the next value from c, and fails the test after Limit(d).
func Await[T any](t testing.TB, d time.Duration, what string, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(Limit(d)):
		t.Fatalf("timed out after %v waiting for: %s", Limit(d), what)
	}
	return value
}

// cleanupLimit allows a background release to be retried after a lost reply.
const cleanupTimeout = 5 * time.Second

// AwaitCleanup waits until rdb has no [LockKeys] that match the glob pattern. Rollbacks,
// queue removals and the releases of a quorum's last members continue after the call
// that caused them returns, so a test must wait for them before it inspects Redis or
// makes a single attempt to acquire.
func AwaitCleanup(t testing.TB, rdb redis.UniversalClient, pattern string) {
	t.Helper()
	check := func(ctx context.Context, node redis.Cmdable) error {
		left, err := LockKeys(ctx, node, pattern)
		if len(left) > 0 {
			return fmt.Errorf("got keys %q, want none", left)
		}
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), Limit(cleanupTimeout))
	defer cancel()
	err := poll(ctx, func() error {
		ctx := context.Background() // so that the last check reports the keys
		if cluster, ok := rdb.(*redis.ClusterClient); ok {
			return cluster.ForEachMaster(ctx, func(ctx context.Context, node *redis.Client) error { return check(ctx, node) })
		}
		return check(ctx, rdb)
	})
	if err != nil {
		t.Fatalf("waiting for background cleanup: %v", err)
	}
}

// AwaitCleanup calls [AwaitCleanup] with the server's own connection.
func (s *Server) AwaitCleanup(t testing.TB, pattern string) {
	t.Helper()
	AwaitCleanup(t, s.admin, pattern)
}

// Eventually polls cond until it is true, and fails the test after Limit(d). Call it
// from the test's goroutine.
func Eventually(t testing.TB, d time.Duration, what string, cond func() bool) {
	t.Helper()
	d = Limit(d)
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	notYet := errors.New("not yet")
	if poll(ctx, func() error {
		if cond() {
			return nil
		}
		return notYet
	}) != nil {
		t.Fatalf("timed out after %v waiting for: %s", d, what)
	}
}

// AwaitCount polls count until it reaches want. Use it for work of many steps, whose total
// duration depends on the machine's load: it fails the test only if count does not grow
// for HangTimeout.
func AwaitCount(t testing.TB, what string, want int, count func() int) {
	t.Helper()
	for n := count(); n < want; {
		previous := n
		Eventually(t, HangTimeout, fmt.Sprintf("more than %d of %d %s", n, want, what), func() bool {
			n = count()
			return n > previous
		})
		time.Sleep(minPollInterval) // Eventually does not pause while count keeps growing
	}
}

// AwaitServer polls cond at real-time intervals, also from a test in virtual time. Use
// it for work that Redis does in the background, such as replication.
func AwaitServer(t testing.TB, what string, cond func() bool) {
	t.Helper()
	for range HangTimeout / minPollInterval {
		if cond() {
			return
		}
		inRealTime(func() { time.Sleep(minPollInterval) })
	}
	t.Fatalf("timed out waiting for: %s", what)
}

// A permanentError makes poll stop immediately.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// poll calls check until it returns nil or a permanentError, or until ctx is done. The
// result wraps the last error of check, which is called at least once.
func poll(ctx context.Context, check func() error) error {
	for start := time.Now(); ; {
		err := check()
		if stop := (permanentError{}); err == nil || errors.As(err, &stop) {
			return err
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
		select {
		case <-ctx.Done(): // check once more at the deadline
		case <-time.After(min(max(minPollInterval, time.Since(start)/8), maxPollInterval)):
		}
	}
}
