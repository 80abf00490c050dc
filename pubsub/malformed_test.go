package pubsub

import (
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// go-redis panics on each of these frames.
func TestAMalformedFrameReplacesTheConnectionWithoutLeakingIt(t *testing.T) {
	t.Parallel()
	for name, frame := range map[string]string{
		"empty array":                "*0\r\n",
		"pong without a payload":     "*1\r\n+pong\r\n",
		"count that is not a number": "*3\r\n+subscribe\r\n+a\r\n+one\r\n",
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := &fakeServer{conns: map[*fakeConn]struct{}{}}
			rdb := server.client()
			t.Cleanup(func() { _ = rdb.Close() })
			start(t, rdb, Config{}).confirmed(t, "a")
			server.mu.Lock()
			for c := range server.conns {
				c.out <- frame
			}
			server.mu.Unlock()

			time.Sleep(time.Second)
			server.mu.Lock()
			defer server.mu.Unlock()
			if subscribed, open := len(server.confirmed), len(server.conns); subscribed != 2 || open != 1 {
				t.Errorf("got %d subscriptions and %d open connections, want 2 and 1", subscribed, open)
			}
		})
	}
}
