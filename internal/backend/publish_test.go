package backend

import (
	"bytes"
	"context"
	"net"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// A textCountConn turns the count in a subscription's confirmation into a string.
type textCountConn struct{ net.Conn }

func (c textCountConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	copy(p, bytes.ReplaceAll(p[:n], []byte("}\r\n:1"), []byte("}\r\n+1")))
	return n, err
}

func TestAMalformedFrameFailsTheSubscriptionProbeAndClosesItsConnection(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		b, _, _ := newBackend(t, func(o *redis.Options) {
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := simnet.Dial(ctx, network, addr)
				return textCountConn{conn}, err
			}
		})
		b.PublishMode.channel = b.PublishMode.testChannel()
		_, err := b.PublishMode.permittedWays(t.Context())
		if open := b.Redis.PoolStats().PubSubStats.Active; err == nil || open != 0 {
			t.Errorf("got %v and %d open connections, want an error and none", err, open)
		}
	})
}
