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

// Where nobody listens, each call says so, on time: it is ErrUnavailable, and what the network said is found behind it. The log
// tells of callers that wait.
func TestRedisIsDown(t *testing.T) {
	t.Parallel()
	for name, dial := range map[string]func(z *fixture.Env) redis.UniversalClient{
		"a server": func(z *fixture.Env) redis.UniversalClient {
			return z.Dial(fixture.ClosedAddr, func(o *redis.Options) { o.DialerRetries = 1 })
		},
		"a cluster": func(z *fixture.Env) redis.UniversalClient {
			rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{fixture.ClosedAddr}, DialerRetries: 1, MaxRedirects: -1}) // or its own retries take longer than a quorum lock waits for one server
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
				down := func(deed string, err error, want fixture.Outcome) {
					t.Helper()
					var network *net.OpError
					fixture.WantOutcome(t, deed, err, want)
					if !errors.Is(err, syscall.ECONNREFUSED) || !errors.As(err, &network) {
						t.Errorf("%s: got %v, want the network's own error behind it", deed, err)
					}
				}
				_, err := l.TryLock(z.Ctx(), 0, 0)
				down("a single attempt", err, fixture.Outcome{Unavailable: true})
				_, err = l.IsLocked(z.Ctx())
				down("IsLocked", err, fixture.Outcome{Unavailable: true})
				_, err = l.ForceUnlock(z.Ctx())
				down("ForceUnlock", err, fixture.Outcome{Unavailable: true})
				for _, end := range []struct {
					ctx  func() (context.Context, context.CancelFunc)
					wait time.Duration
					want fixture.Outcome
				}{
					{endless, 1500 * time.Millisecond, fixture.Outcome{Unavailable: true}},
					{lateAfter(1500 * time.Millisecond), time.Hour, fixture.Outcome{Unavailable: true, Late: true}},
					{cancelledAfter(1500 * time.Millisecond), time.Hour, fixture.Outcome{Cancelled: true}},
				} {
					ctx, cancel := end.ctx()
					start := time.Now()
					_, err := l.TryLock(ctx, end.wait, 0)
					cancel()
					down("Lock", err, end.want)
					z.WantWithin(1500*time.Millisecond, "Lock", start)
				}
				if lines := log.Lines(t, fixture.UnavailableMessage); len(lines) == 0 {
					t.Error("the log has no line about those who waited")
				}
			})
		}
	}
}
