package redistest

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// SlowPath returns a Dialer for a client in virtual time whose network adds delay() to each
// request. delay must be safe for concurrent use.
func SlowPath(delay func() time.Duration) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := simnet.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		c := &slowConn{Conn: conn, delay: delay, sent: make(chan struct{})}
		c.open, c.markClosed = context.WithCancel(context.Background())
		close(c.sent)
		return c, nil
	}
}

// A slowConn delivers its writes late, but in order. Write itself does not block, because
// go-redis may hold a mutex, and waiting for that would stop virtual time.
type slowConn struct {
	net.Conn
	delay      func() time.Duration
	open       context.Context
	markClosed context.CancelFunc

	mu   sync.Mutex
	sent chan struct{} // closed when the latest write has been delivered
}

func (c *slowConn) Write(p []byte) (int, error) {
	if c.open.Err() != nil {
		return 0, net.ErrClosed
	}
	data, delay := bytes.Clone(p), time.Duration(0)
	if !isHandshake(data) {
		delay = c.delay()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	previous, sent := c.sent, make(chan struct{})
	c.sent = sent
	go func() {
		defer close(sent)
		select {
		case <-time.After(delay):
		case <-c.open.Done():
		}
		<-previous
		_, _ = c.Conn.Write(data) // on failure, the read fails too
	}()
	return len(p), nil
}

// isHandshake reports whether a write sets up a connection. As in the bridge, that takes no
// time, because go-redis may hold a mutex until the reply arrives.
func isHandshake(data []byte) bool {
	return bytes.Contains(data, []byte("\nhello\r")) || bytes.Contains(data, []byte("\nclient\r"))
}

func (c *slowConn) Close() error {
	c.markClosed()
	return c.Conn.Close()
}
