package script

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The pool's connections expire between searches, so each search authenticates a new one.
func TestFindConnectionReturnsItsConnectionsWithEachCredentialsProvider(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]redis.Options{
		"function": {CredentialsProvider: func() (string, string) { return "app", "secret" }},
		"context": {CredentialsProviderContext: func(context.Context) (string, string, error) {
			return "app", "secret", nil
		}},
		"streaming": {StreamingCredentialsProvider: redistest.Token{User: "app", Password: "secret"}},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t, "--user", "app", "on", ">secret", "+@all")
			options.Addr, options.ConnMaxIdleTime = server.Addr(), time.Second
			rdb := redistest.NewClient(&options)
			defer rdb.Close()
			s := NewSender(rdb, program)
			defer s.Close()
			for range 3 {
				conn := s.newPool("").findConnection("key", func() bool { return true })
				conn.close()
				time.Sleep(3 * time.Second)
				if stats := rdb.PoolStats(); conn.err != nil || stats.TotalConns != stats.IdleConns {
					t.Fatalf("got %d connections in use and %v, want none and no error", stats.TotalConns-stats.IdleConns, conn.err)
				}
			}
		})
	}
}
