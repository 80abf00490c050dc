package pubsub

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// All channels are confirmed. After the connection is killed, all are woken and confirmed
// again, and a message still arrives. Closing the subscriptions unsubscribes them all.
// The durations are logged, not asserted.
func TestTwentyThousandChannelsSurviveAReconnect(t *testing.T) {
	server := redistest.Start(t)
	m := start(t, server.Client(t), Config{})
	subs := make([]*Subscription, 20_000)
	began := time.Now()
	for i := range subs {
		subs[i] = m.Subscribe(fmt.Sprint("channel:", i))
	}
	subscribed := time.Since(began)
	for _, s := range subs {
		awaitConfirmed(t, s)
	}
	confirmed := time.Since(began)

	began = time.Now()
	kill(t, server)
	for _, s := range subs {
		awaitWake(t, s)
		awaitConfirmed(t, s)
	}
	again := time.Since(began)
	publish(t, server, "channel:12345")
	awaitWake(t, subs[12345])

	began = time.Now()
	for _, s := range subs {
		s.Close()
	}
	redistest.Eventually(t, waitTimeout, "all channels are unsubscribed", func() bool { return m.subscribed.Load() == 0 })
	t.Logf("20,000 channels: Subscribe took %v, confirmation %v, reconnection %v and unsubscribing %v (including 1 s of Linger)",
		subscribed, confirmed, again, time.Since(began))
}
