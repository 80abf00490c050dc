package tests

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
)

// nobodyListens is an address of this machine where every dial is refused.
const nobodyListens = "127.0.0.1:1"

// Where nobody listens, each call says so, on time: it is ErrUnavailable, and what the network said is found behind it. The log
// tells of callers that wait.
func TestRedisIsDown(t *testing.T) {
	t.Parallel()
	for name, dial := range map[string]func(z *hazard) redis.UniversalClient{
		"a server": func(z *hazard) redis.UniversalClient {
			return z.dial(nobodyListens, func(o *redis.Options) { o.DialerRetries = 1 })
		},
		"a cluster": func(z *hazard) redis.UniversalClient {
			rdb := redistest.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nobodyListens}, DialerRetries: 1, MaxRedirects: -1}) // or its own retries take longer than a quorum lock waits for one server
			z.Cleanup(func() { _ = rdb.Close() })
			return rdb
		},
	} {
		for kind, lock := range everyKind {
			redistest.RunVirtual(t, name+"/"+kind, func(t *testing.T) {
				z := &hazard{T: t}
				var log journal
				var clients [3]*holdfast.Client
				for i := range clients {
					clients[i] = z.newClient(dial(z), holdfast.WithLogger(log.logger()))
				}
				l := lock(clients)
				down := func(deed string, err error, want outcome) {
					t.Helper()
					var network *net.OpError
					wantOutcome(t, deed, err, want)
					if !errors.Is(err, syscall.ECONNREFUSED) || !errors.As(err, &network) {
						t.Errorf("%s: got %v, want the network's own error behind it", deed, err)
					}
				}
				_, err := l.TryLock(z.ctx(), 0, 0)
				down("a single attempt", err, outcome{unavailable: true})
				_, err = l.IsLocked(z.ctx())
				down("IsLocked", err, outcome{unavailable: true})
				_, err = l.ForceUnlock(z.ctx())
				down("ForceUnlock", err, outcome{unavailable: true})
				for _, end := range []struct {
					ctx  func() (context.Context, context.CancelFunc)
					wait time.Duration
					want outcome
				}{
					{endless, 1500 * time.Millisecond, outcome{unavailable: true}},
					{lateAfter(1500 * time.Millisecond), time.Hour, outcome{unavailable: true, late: true}},
					{cancelledAfter(1500 * time.Millisecond), time.Hour, outcome{cancelled: true}},
				} {
					ctx, cancel := end.ctx()
					start := time.Now()
					_, err := l.TryLock(ctx, end.wait, 0)
					cancel()
					down("Lock", err, end.want)
					z.wantWithin(1500*time.Millisecond, "Lock", start)
				}
				if lines := log.lines(t, notAnswered); len(lines) == 0 {
					t.Error("the log has no line about those who waited")
				}
			})
		}
	}
}
