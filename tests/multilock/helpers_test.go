package multilock_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// readTimeout is the default read timeout of the tests' Redis clients.
const readTimeout = 300 * time.Millisecond

// newClient returns a client of the server at addr. It is closed when the test ends.
func newClient(t *testing.T, addr string, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	return newClientWithTimeout(t, addr, readTimeout, opts...)
}

// newClientWithTimeout is newClient with another read timeout.
func newClientWithTimeout(t *testing.T, addr string, timeout time.Duration, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	rdb := redistest.NewClient(&redis.Options{Addr: addr, ReadTimeout: redistest.Lease(timeout)})
	c, err := holdfast.New(rdb, append([]holdfast.Option{holdfast.WithLogger(slog.New(slog.DiscardHandler))}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(); _ = rdb.Close() })
	return c
}

// testContext returns a context whose timeout only catches a hang.
func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func mustLock(t *testing.T, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	t.Helper()
	return mustLockWith(t, testContext(t), l, opts...)
}

// mustLockWith acquires l with ctx, which reenters if ctx belongs to a hold of l.
func mustLockWith(t *testing.T, ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	t.Helper()
	h, err := l.Lock(ctx, opts...)
	if err != nil {
		t.Fatalf("Lock: %v", err)
	}
	return h
}

func mustUnlock(t *testing.T, h holdfast.Hold) {
	t.Helper()
	if err := h.Unlock(testContext(t)); err != nil {
		t.Errorf("Unlock: %v", err)
	}
}

// unlockAsync calls Unlock in a goroutine and delivers its result.
func unlockAsync(h holdfast.Hold) <-chan error {
	unlocked := make(chan error, 1)
	go func() { unlocked <- h.Unlock(context.Background()) }()
	return unlocked
}

// wantErr checks that err is or wraps target. A nil target requires a nil error.
func wantErr(t *testing.T, op string, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Errorf("%s: got error %v, want %v", op, err, target)
	}
}

// wantErrText checks that the message of err contains all the substrings.
func wantErrText(t *testing.T, op string, err error, substrings ...string) {
	t.Helper()
	for _, s := range substrings {
		if err == nil || !strings.Contains(err.Error(), s) {
			t.Errorf("%s: got error %v, want it to contain %q", op, err, s)
		}
	}
}

// countKeys returns how many of the keys exist on the server.
func countKeys(t *testing.T, s *redistest.Server, keys ...any) int {
	t.Helper()
	n, err := s.Do(testContext(t), append([]any{"EXISTS"}, keys...)...).Int()
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// awaitEmpty waits until the servers have no keys and no subscriptions.
func awaitEmpty(t *testing.T, servers ...*redistest.Server) {
	t.Helper()
	for _, s := range servers {
		s.AwaitCleanup(t, "*")
		redistest.Eventually(t, 5*time.Second, "no subscription is left", func() bool {
			channels, err := s.Do(testContext(t), "PUBSUB", "CHANNELS").StringSlice()
			return err == nil && len(channels) == 0
		})
	}
}

// countScriptCalls counts the EVALSHA commands in the output of MONITOR.
func countScriptCalls(lines []string) (n int) {
	for _, line := range lines {
		if strings.HasPrefix(strings.ToLower(line), `"evalsha"`) {
			n++
		}
	}
	return n
}

// A stalledReentry is a Lock call whose requests are dropped until resume is called.
type stalledReentry struct {
	resume func()
	ended  chan error
	hold   holdfast.Hold // valid once ended has delivered
}

// stallReentry reenters member inside outer, and returns once the proxy has dropped the
// request. Other operations of that member's owner have to wait for the reentry.
func stallReentry(t *testing.T, proxy *faultproxy.Proxy, member holdfast.Lock, outer holdfast.Hold) *stalledReentry {
	t.Helper()
	proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
		if cmd.Runs("rlock.acquire") {
			return faultproxy.DropRequest
		}
		return faultproxy.Pass
	})
	x := &stalledReentry{ended: make(chan error, 1), resume: func() { proxy.Decide(nil) }}
	ctx := outer.Context(testContext(t))
	go func() {
		var err error
		x.hold, err = member.Lock(context.WithoutCancel(ctx))
		x.ended <- err
	}()
	redistest.Eventually(t, 2*time.Second, "the reentry's request is dropped", func() bool { return len(proxy.Log()) > 0 })
	return x
}
