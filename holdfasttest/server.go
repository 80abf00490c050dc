package holdfasttest

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// A server is a miniredis without a socket.
type server struct {
	number uint64     // unique in this process
	test   testing.TB // that called NewClient
	mini   *miniredis.Miniredis
	admin  *redis.Client // for this package's own scripts; not affected by an outage

	// turn is held for each command and for all of Lose. It is a channel because waiting
	// for a mutex would stop the clock of a synctest bubble.
	turn     chan struct{}
	down     bool           // guarded by turn
	unlisted map[string]int // guarded by turn; see addUnlisted

	busyLimiters map[string]busyLimiter // by key; guarded by turn

	mu     sync.Mutex
	closed bool // written with both mu and the turn, so either permits reading
}

var serverCount atomic.Uint64

func newServer(t testing.TB) *server {
	s := &server{number: serverCount.Add(1), test: t, mini: miniredis.NewMiniRedis(), turn: make(chan struct{}, 1)}
	s.unlisted, s.busyLimiters = map[string]int{}, map[string]busyLimiter{}
	s.mini.SetTime(time.Now())
	s.mini.ClockTTL(true)
	s.admin = s.newRedisClient()
	return s
}

// undoAfterSubtest calls undo when t ends, unless the server ends with t. In that case,
// undoing a failure would only wake goroutines that the test has left waiting.
func (s *server) undoAfterSubtest(t testing.TB, undo func()) {
	if t != s.test {
		t.Cleanup(undo)
	}
}

// lock waits for the turn and advances the server's clock. The clock stands still during
// a turn, because miniredis would otherwise expire keys in the middle of a script.
func (s *server) lock() {
	s.turn <- struct{}{}
	now := time.Now()
	s.mini.SetTime(now)
	for _, l := range s.busyLimiters {
		s.renewGrant(l, now)
	}
}

func (s *server) unlock() { <-s.turn }

// newRedisClient returns a client for s, which need not be closed: it has no goroutines,
// and the server closes its connections. Closing it while the library still sends a
// command in the background would make go-redis log to stderr.
func (s *server) newRedisClient() *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr:   fmt.Sprintf("holdfasttest-%d:6379", s.number), // only for messages
		Dialer: s.dial,
		// miniredis always replies, however slow the machine is.
		ReadTimeout: -1, WriteTimeout: -1,
		// An exhausted pool waits on a timer from a global sync.Pool, and using one
		// bubble's timer elsewhere crashes the process.
		PoolSize: 1024,
		// These two leave HELLO as the only command of the handshake; see outageHook.
		// Without an endpoint type, go-redis would look up Addr in DNS.
		DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{
			Mode: maintnotifications.ModeDisabled, EndpointType: maintnotifications.EndpointTypeNone,
		},
	})
}

func (s *server) dial(context.Context, string, string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed { // Dial would start miniredis again
		return nil, net.ErrClosed
	}
	conn, err := s.mini.Dial()
	if err != nil {
		return nil, err
	}
	return &bufferedConn{Conn: conn}, nil
}

func (s *server) close() {
	s.lock() // closing miniredis during a script is a data race
	defer s.unlock()
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.mini.Close()
}

// A bufferedConn is a connection whose writes do not block. miniredis connects through a
// [net.Pipe], and stops reading while a reply is unread. go-redis reads only after it has
// written a whole pipeline, so the two would wait for each other.
type bufferedConn struct {
	net.Conn
	written chan struct{} // closed when the previous write has finished
}

// Write must not be called concurrently. If the write fails, so does the next read.
func (c *bufferedConn) Write(p []byte) (int, error) {
	data, previous, written := bytes.Clone(p), c.written, make(chan struct{})
	c.written = written
	go func() { // ends at the latest when either side closes the connection
		defer close(written)
		if previous != nil {
			<-previous
		}
		_, _ = c.Conn.Write(data)
	}()
	return len(p), nil
}
