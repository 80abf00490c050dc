package pubsub

import (
	"testing"
	"unsafe"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestTheCallerMayReuseTheMemoryOfAChannelName(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server, name := redistest.Start(t), []byte("first")
		s := start(t, server.Client(t), Config{}).confirmed(t, unsafe.String(&name[0], len(name)))
		copy(name, "other")
		publish(t, server, "first")
		awaitWake(t, s)
	})
}
