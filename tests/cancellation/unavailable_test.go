package cancellation

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// No server listens at the address. Each call returns on time with an error that wraps
// the network error, and that matches ErrUnavailable unless the call was canceled. The
// client logs that waiting calls keep retrying.
func TestARefusedConnectionYieldsErrUnavailableAndTheNetworkError(t *testing.T) {
	t.Parallel()
	for name, dial := range map[string]func(z *fixture.Env) redis.UniversalClient{
		"a server": func(z *fixture.Env) redis.UniversalClient {
			return z.Dial(fixture.ClosedAddr, func(o *redis.Options) { o.DialerRetries = 1 })
		},
		"a cluster": func(z *fixture.Env) redis.UniversalClient {
			// go-redis's own retries would take longer than a quorum lock waits for a server.
			rdb := redistest.NewClusterClient(&redis.ClusterOptions{
				Addrs: []string{fixture.ClosedAddr}, DialerRetries: 1, MaxRedirects: -1,
			})
			z.Cleanup(func() { _ = rdb.Close() })
			return rdb
		},
	} {
		for kind, lock := range fixture.LockOfKind {
			redistest.RunVirtual(t, name+"/"+kind, func(t *testing.T) {
				z := &fixture.Env{T: t}
				var log fixture.Log
				var clients [3]*holdfast.Client
				for i := range clients {
					clients[i] = z.NewClient(dial(z), holdfast.WithLogger(log.Logger()))
				}
				l := lock(clients)
				wantRefused := func(op string, err error, want fixture.Outcome) {
					t.Helper()
					var network *net.OpError
					fixture.WantOutcome(t, op, err, want)
					if !errors.Is(err, syscall.ECONNREFUSED) || !errors.As(err, &network) {
						t.Errorf("%s: got %v, want it to wrap ECONNREFUSED in a net.OpError", op, err)
					}
				}
				_, err := l.TryLock(z.Ctx(), 0, 0)
				wantRefused("a single attempt", err, fixture.Outcome{Unavailable: true})
				_, err = l.IsLocked(z.Ctx())
				wantRefused("IsLocked", err, fixture.Outcome{Unavailable: true})
				_, err = l.ForceUnlock(z.Ctx())
				wantRefused("ForceUnlock", err, fixture.Outcome{Unavailable: true})
				for _, end := range []struct {
					ctx  contextFunc
					wait time.Duration
					want fixture.Outcome
				}{
					{noDeadline, 1500 * time.Millisecond, fixture.Outcome{Unavailable: true}},
					{deadlineAfter(1500 * time.Millisecond), time.Hour, fixture.Outcome{Unavailable: true, DeadlineExceeded: true}},
					{canceledAfter(1500 * time.Millisecond), time.Hour, fixture.Outcome{Canceled: true}},
				} {
					ctx, cancel := end.ctx()
					start := time.Now()
					_, err := l.TryLock(ctx, end.wait, 0)
					cancel()
					wantRefused("Lock", err, end.want)
					z.WantWithin(1500*time.Millisecond, "Lock", start)
				}
				if lines := log.Lines(t, fixture.UnavailableMessage); len(lines) == 0 {
					t.Error("got no log line about the waiting calls, want one")
				}
			})
		}
	}
}

// With or without a wait, TryLock reports the refused connection, and it does not exceed
// its wait. A Lock call that starts during the outage succeeds after the restart.
func TestTryLockFailsWhileTheServerIsDownAndLockAcquiresAfterItsRestart(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		// Connect directly, because the proxy would accept the connection. By default,
		// go-redis would retry each dial for 0.4 s.
		rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.DialerRetries = 1 })
		lock := z.NewClient(rdb).RLock("orders")
		z.Server.Kill()
		start := time.Now()
		_, err := lock.TryLock(z.Ctx(), 500*time.Millisecond, 0)
		z.WantRefusal("TryLock(500ms)", err, "connection refused")
		z.WantWithin(500*time.Millisecond, "TryLock(500ms)", start)
		_, err = lock.TryLock(z.Ctx(), 0, 0)
		z.WantRefusal("TryLock(0)", err, "connection refused")
		w := fixture.StartWaiter(z.Ctx(), lock)
		if err := z.Server.Restart(); err != nil {
			z.Fatal(err)
		}
		z.AwaitAndUnlock(3*time.Second, w)
	})
}

// TryLock returns when its wait ends, or within 3 s for a single attempt. The error
// reports the missing reply, and is not ErrNotAcquired.
func TestTryLockReturnsOnTimeWhileRedisIsUnresponsive(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		z := fixture.New(t)
		fresh := z.NewClient(z.Dial(z.Proxy.Addr())).RLock("orders") // has no connection yet
		z.Proxy.BlackHole(true)
		for name, l := range map[string]holdfast.Lock{"an unresponsive connection": z.Lock, "no connection yet": fresh} {
			start := time.Now()
			_, err := l.TryLock(z.Ctx(), 200*time.Millisecond, 0)
			z.WantRefusal(name, err, "did not answer")
			if took := time.Since(start); took < 190*time.Millisecond || took > 200*time.Millisecond+fixture.Slack {
				z.Errorf("%s: TryLock: got a duration of %v, want 200ms", name, took)
			}
			start = time.Now()
			_, err = l.TryLock(z.Ctx(), 0, 0)
			z.WantRefusal(name, err)
			z.WantWithin(3*time.Second, "a single attempt", start)
		}
	})
}

// A blocking command occupies the pool's only connection. TryLock fails with an error
// that names the pool, and Lock succeeds once that command has returned. The test needs
// real time, so it asserts no durations. It is not parallel, because the stress test and
// the tests in virtual time can keep it from running for longer than the reply timeout.
func TestTryLockReportsAnExhaustedPoolAndLockAcquiresOnceItIsFree(t *testing.T) {
	z := fixture.New(t)
	rdb := z.Dial(z.Server.Addr(), func(o *redis.Options) { o.PoolSize, o.PoolTimeout = 1, 100*time.Millisecond })
	lock := z.NewClient(rdb).RLock("orders")
	popped := make(chan error)
	go func() { popped <- rdb.BLPop(context.Background(), 0, "nothing").Err() }() // ends with the push below
	redistest.Eventually(z, fixture.Timeout, "the pool is exhausted", func() bool { return rdb.PoolStats().IdleConns == 0 && rdb.PoolStats().TotalConns == 1 })
	_, err := lock.TryLock(z.Ctx(), redistest.ShortLease, 0)
	z.WantRefusal("TryLock", err, "pool")
	w := fixture.StartWaiter(z.Ctx(), lock)
	z.Exec("RPUSH", "nothing", "x")
	z.WantError("BLPOP", <-popped, nil)
	z.AwaitAndUnlock(3*time.Second, w)
}
