package pubsub

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
	"weak"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

var (
	appUser  = []string{"--user", "app", "on", ">secret", "+@all", "resetchannels", "&allowed*"}
	appToken = redistest.Token{User: "app", Password: "secret"}
)

// A connTracker is a dialer that knows which of its connections are still in memory.
type connTracker struct {
	mu    sync.Mutex
	conns []weak.Pointer[trackedConn]
}

type trackedConn struct{ net.Conn }

func (c *connTracker) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := simnet.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	tracked := &trackedConn{conn}
	c.conns = append(c.conns, weak.Make(tracked))
	return tracked, nil
}

// wantNoGrowth waits ten times, with pauses in which the channel is unsubscribed. It allows
// for two pub/sub connections and two of the pool.
func (c *connTracker) wantNoGrowth(t *testing.T, wait func()) {
	t.Helper()
	for range 10 {
		wait()
		time.Sleep(5 * time.Second)
	}
	runtime.GC()
	c.mu.Lock()
	defer c.mu.Unlock()
	retained := 0
	for _, conn := range c.conns {
		if conn.Value() != nil {
			retained++
		}
	}
	if retained > 4 {
		t.Errorf("got %d connections in memory, want at most 4", retained)
	}
}

func TestWaitsRetainNoConnectionsWithEachCredentialsProvider(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]redis.Options{
		"function": {CredentialsProvider: func() (string, string) { return "app", "secret" }},
		"context": {CredentialsProviderContext: func(context.Context) (string, string, error) {
			return "app", "secret", nil
		}},
		"streaming":       {StreamingCredentialsProvider: appToken},
		"streaming RESP2": {StreamingCredentialsProvider: appToken, Protocol: 2},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server, conns := redistest.Start(t, appUser...), new(connTracker)
			options.Addr, options.Dialer = server.Addr(), conns.dial
			rdb := redistest.NewClient(&options)
			defer rdb.Close()
			m := start(t, rdb, Config{})
			conns.wantNoGrowth(t, func() {
				s := m.Subscribe("denied")
				defer s.Close()
				awaitWake(t, s)
			})
			conns.wantNoGrowth(t, func() {
				s := m.confirmed(t, "allowed")
				defer s.Close()
				publish(t, server, "allowed")
				awaitWake(t, s)
			})
			if n := numsub(t, server, "allowed"); n != 0 {
				t.Errorf("got %d subscribers after the waits, want 0", n)
			}
		})
	}
}

func TestWaitsRetainNoClusterConnectionsWithStreamingCredentials(t *testing.T) {
	t.Parallel()
	for _, wrapped := range []bool{false, true} {
		redistest.RunVirtual(t, fmt.Sprint("wrapped=", wrapped), func(t *testing.T) {
			node, conns := redistest.StartClusterNode(t), new(connTracker)
			var rdb redis.UniversalClient = redistest.NewClusterClient(&redis.ClusterOptions{
				Addrs: []string{node.Addr()}, Dialer: conns.dial, StreamingCredentialsProvider: redistest.Token{},
			})
			defer rdb.Close()
			if wrapped {
				rdb = struct{ redis.UniversalClient }{rdb}
			}
			m := start(t, rdb, Config{Ways: func(context.Context) (Ways, error) { return Both, nil }})
			conns.wantNoGrowth(t, func() { m.confirmed(t, "a").Close() })
		})
	}
}

// A server closes a connection whose token has expired.
func TestAnIdleConnectionThatIsLostIsReplacedWithoutAWarning(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var log strings.Builder
		server := redistest.Start(t, appUser...)
		rdb := server.Client(t, func(o *redis.Options) { o.StreamingCredentialsProvider = appToken })
		m := start(t, rdb, Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		m.confirmed(t, "allowed").CloseNow()
		time.Sleep(time.Second)
		if err := server.Do(t.Context(), "CLIENT", "KILL", "USER", "app").Err(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		m.confirmed(t, "allowed")
		if m.Close(); log.Len() > 0 {
			t.Errorf("got the log %q, want none", log.String())
		}
	})
}
