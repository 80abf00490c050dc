package script

import (
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// go-redis stores what it learns in its first handshake in shared options. The race
// detector fails this test if a verified connection does so concurrently with a pooled
// one; see connectOnce.
func TestFindConnectionDoesNotRaceWithTheFirstHandshake(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		for range 50 {
			rdb := redistest.NewClient(&redis.Options{Addr: server.Addr()})
			s := NewSender(rdb, program)
			var wg sync.WaitGroup
			wg.Go(func() { rdb.Ping(t.Context()) })
			wg.Go(func() {
				conn := s.findConnection("key", func() bool { return true })
				conn.close()
			})
			wg.Wait()
			s.Close()
			_ = rdb.Close()
		}
	})
}
