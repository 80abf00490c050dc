package script

import (
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The race detector watches what go-redis notes of a server with the first connection to it.
func TestALinkMayBeTheFirstConnectionBesideOthers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		for range 50 {
			rdb := redistest.NewClient(&redis.Options{Addr: server.Addr()})
			s := NewSender(rdb, program)
			var wg sync.WaitGroup
			wg.Go(func() { rdb.Ping(t.Context()) })
			wg.Go(func() {
				l := s.findConnection("key", func() bool { return true })
				l.close()
			})
			wg.Wait()
			s.Close()
			_ = rdb.Close()
		}
	})
}
