package groups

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
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// ReadTimeout is the default read timeout of the tests' Redis clients.
const ReadTimeout = 300 * time.Millisecond

// NewClient returns a client of the server at addr. It is closed when the test ends.
func NewClient(t *testing.T, addr string, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	return NewClientWithTimeout(t, addr, ReadTimeout, opts...)
}

// NewClientWithTimeout is NewClient with another read timeout.
func NewClientWithTimeout(t *testing.T, addr string, timeout time.Duration, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	rdb := redistest.NewClient(&redis.Options{Addr: addr, ReadTimeout: redistest.Lease(timeout)})
	t.Cleanup(func() { _ = rdb.Close() })
	return fixture.NewClient(t, rdb, append([]holdfast.Option{holdfast.WithLogger(slog.New(slog.DiscardHandler))}, opts...)...)
}

// TestContext returns a context whose timeout only catches a hang.
func TestContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func MustLock(t *testing.T, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	t.Helper()
	return MustLockWith(t, TestContext(t), l, opts...)
}

// MustLockWith acquires l with ctx, which reenters if ctx belongs to a hold of l.
func MustLockWith(t *testing.T, ctx context.Context, l holdfast.Lock, opts ...holdfast.AcquireOption) holdfast.Hold {
	t.Helper()
	h, err := l.Lock(ctx, opts...)
	if err != nil {
		t.Fatalf("Lock: %v", err)
	}
	return h
}

func MustUnlock(t *testing.T, h holdfast.Hold) {
	t.Helper()
	if err := h.Unlock(TestContext(t)); err != nil {
		t.Errorf("Unlock: %v", err)
	}
}

// UnlockAsync calls Unlock in a goroutine and delivers its result.
func UnlockAsync(h holdfast.Hold) <-chan error {
	unlocked := make(chan error, 1)
	go func() { unlocked <- h.Unlock(context.Background()) }()
	return unlocked
}

// WantErr checks that err is or wraps target. A nil target requires a nil error.
func WantErr(t *testing.T, op string, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Errorf("%s: got error %v, want %v", op, err, target)
	}
}

// WantErrText checks that the message of err contains all the substrings.
func WantErrText(t *testing.T, op string, err error, substrings ...string) {
	t.Helper()
	for _, s := range substrings {
		if err == nil || !strings.Contains(err.Error(), s) {
			t.Errorf("%s: got error %v, want it to contain %q", op, err, s)
		}
	}
}

// CountKeys returns how many of the keys exist on the server.
func CountKeys(t *testing.T, s *redistest.Server, keys ...any) int {
	t.Helper()
	n, err := s.Do(TestContext(t), append([]any{"EXISTS"}, keys...)...).Int()
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// AwaitEmpty waits until the servers have no keys and no subscriptions.
func AwaitEmpty(t *testing.T, servers ...*redistest.Server) {
	t.Helper()
	for _, s := range servers {
		s.AwaitCleanup(t, "*")
		redistest.Eventually(t, 5*time.Second, "no subscription is left", func() bool {
			channels, err := s.Do(TestContext(t), "PUBSUB", "CHANNELS").StringSlice()
			return err == nil && len(channels) == 0
		})
	}
}

// CountScriptCalls counts the EVALSHA commands in the output of MONITOR.
func CountScriptCalls(lines []string) (n int) {
	for _, line := range lines {
		if strings.HasPrefix(strings.ToLower(line), `"evalsha"`) {
			n++
		}
	}
	return n
}

// A StalledReentry is a Lock call whose requests are dropped until Resume is called.
type StalledReentry struct {
	Resume func()
	Ended  chan error
	Hold   holdfast.Hold // valid once Ended has delivered
}

// StallReentry reenters member inside outer, and returns once the proxy has dropped the
// request. Other operations of that member's owner have to wait for the reentry.
func StallReentry(t *testing.T, proxy *faultproxy.Proxy, member holdfast.Lock, outer holdfast.Hold) *StalledReentry {
	t.Helper()
	proxy.Decide(func(cmd faultproxy.Command) faultproxy.Decision {
		if cmd.Runs("rlock.acquire") {
			return faultproxy.DropRequest
		}
		return faultproxy.Pass
	})
	x := &StalledReentry{Ended: make(chan error, 1), Resume: func() { proxy.Decide(nil) }}
	ctx := outer.Context(TestContext(t))
	go func() {
		var err error
		x.Hold, err = member.Lock(context.WithoutCancel(ctx))
		x.Ended <- err
	}()
	redistest.Eventually(t, 2*time.Second, "the reentry's request is dropped", func() bool { return len(proxy.Log()) > 0 })
	return x
}
