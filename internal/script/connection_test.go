package script

import (
	"context"
	"math"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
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
				conn := s.newPool("").findConnection("key", func() bool { return true })
				conn.close()
			})
			wg.Wait()
			s.Close()
			_ = rdb.Close()
		}
	})
}

// Connections that were in use when the search began return to the pool, but have been
// closed by the server. The search must continue until it has dialed a new one.
func TestFindConnectionSkipsDeadConnectionsThatReturnDuringTheSearch(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		rdb := server.Client(t, func(o *redis.Options) {
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := simnet.Dial(ctx, network, addr)
				return struct{ net.Conn }{conn}, err // hides the socket from go-redis, as TLS does
			}
		})
		s := NewSender(rdb, program)
		defer s.Close()
		if err := s.connectOnce(rdb); err != nil {
			t.Fatal(err)
		}
		inUse := []*redis.Conn{rdb.Conn(), rdb.Conn(), rdb.Conn()}
		for _, conn := range inUse {
			if err := conn.Ping(t.Context()).Err(); err != nil {
				t.Fatal(err)
			}
		}
		if err := server.Do(t.Context(), "CLIENT", "KILL", "TYPE", "normal").Err(); err != nil {
			t.Fatal(err)
		}
		conn := s.newPool("").findConnection("key", func() bool {
			for _, conn := range inUse {
				_ = conn.Close()
			}
			inUse = nil
			return true
		})
		defer conn.close()
		if conn.err != nil {
			t.Errorf("got %v, want a new connection", conn.err)
		}
	})
}

// A wrappedIdleCount reports -1 idle connections, as go-redis does if a connection is taken
// from the pool before its return has been counted.
type wrappedIdleCount struct{ *redis.Client }

func (c wrappedIdleCount) PoolStats() *redis.PoolStats {
	stats := c.Client.PoolStats()
	stats.IdleConns = math.MaxUint32
	return stats
}

// The pool is empty, so one PING is enough even if the server is slow.
func TestFindConnectionToleratesAnIdleCountThatHasWrappedAround(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		rdb := server.Client(t)
		s := NewSender(wrappedIdleCount{rdb}, program)
		defer s.Close()
		if err := server.Pause(); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { _ = server.Resume() })
		conn := s.newPool("").findConnection("key", func() bool { return true })
		defer conn.close()
		if got := rdb.PoolStats().TotalConns; conn.err != nil || got != 1 {
			t.Errorf("got %d connections and %v, want 1 and no error", got, conn.err)
		}
	})
}

// Connections that stay in use are no reason to open more on a server that has stalled.
func TestFindConnectionOpensOneConnectionToAStalledServer(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		const inUse = 5
		server := redistest.Start(t)
		rdb := server.Client(t)
		s := NewSender(rdb, program)
		defer s.Close()
		for range inUse {
			conn := rdb.Conn()
			defer conn.Close()
			if err := conn.Ping(t.Context()).Err(); err != nil {
				t.Fatal(err)
			}
		}
		if err := server.Pause(); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { _ = server.Resume() })
		conn := s.newPool("").findConnection("key", func() bool { return true })
		defer conn.close()
		if got := rdb.PoolStats().TotalConns; conn.err != nil || got != inUse+1 {
			t.Errorf("got %d connections and %v, want %d and no error", got, conn.err, inUse+1)
		}
	})
}
