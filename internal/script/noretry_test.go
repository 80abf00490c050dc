package script

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// go-redis sends a command again when its answer is lost, but not one of ours: how often a
// script may be executed is decided here. Versions before 9.19 do not ask a command for NoRetry.
func TestGoRedisSendsNoScriptAgain(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]faultproxy.Decision{"lost in silence": faultproxy.DropReply, "lost with the connection": faultproxy.ResetAfter} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t)
			proxy := faultproxy.New(t, server.Addr(), 1)
			rdb := redistest.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: 100 * time.Millisecond, MaxRetries: 3, MaxRetryBackoff: time.Millisecond})
			t.Cleanup(func() { _ = rdb.Close() })
			s := newSender(t, rdb)
			answers(t, s.Start(op(add, name, ""))) // the server learns the scripts
			proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
				if c.Name == "EVALSHA" {
					return lost
				}
				return faultproxy.Pass
			})
			if a := answers(t, s.Start(op(add, name, "")))[0]; ClassOf(a.Err) != Unknown {
				t.Errorf("got %v, want an unknown outcome", a.Err)
			}
			time.Sleep(100 * time.Millisecond) // in which go-redis would have sent it three times more
			if n, err := server.Do(t.Context(), "GET", name).Int(); n != 2 || err != nil {
				t.Errorf("got %d executions (%v), want 2", n, err)
			}
		})
	}
}
