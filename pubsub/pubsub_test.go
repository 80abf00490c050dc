package pubsub

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/leakcheck"
)

// The leak check allows for go-redis, whose pool takes a second to notice that it was
// closed while it dials a dead server.
func TestMain(m *testing.M) {
	redistest.SetDefaultParallelism(8)
	logging.Disable() // go-redis logs every failed dial
	leakcheck.Main(m)
}

// While a proxy holds back SUBSCRIBE or its reply, the subscription is neither confirmed
// nor woken. Once the reply arrives, it is both, and the server has one subscriber.
func TestASubscriptionIsConfirmedOnlyByTheServersReply(t *testing.T) {
	server := redistest.Start(t)
	for _, held := range []struct {
		name  string
		gate  func(<-chan struct{}) faultproxy.Decision
		early int64
	}{{"request held", faultproxy.GateRequest, 0}, {"reply held", faultproxy.Gate, 1}} {
		t.Run(held.name, func(t *testing.T) {
			proxy, open := faultproxy.New(t, server.Addr(), 1), make(chan struct{})
			proxy.OnNext("SUBSCRIBE", held.gate(open))
			m := start(t, server.Client(t, viaProxy(proxy)), Config{})
			s := m.Subscribe(held.name)
			redistest.Eventually(t, waitTimeout, "the proxy has received SUBSCRIBE", func() bool { return len(proxy.Log()) == 1 })
			if n := numsub(t, server, held.name); n != held.early || s.Confirmed() || takeWake(s) {
				t.Fatalf("while held back: got %d subscribers, want %d; got confirmed %v, want false", n, held.early, s.Confirmed())
			}
			close(open)
			awaitWake(t, s)
			if n := numsub(t, server, held.name); n != 1 || !s.Confirmed() || s.Err() != nil {
				t.Errorf("after the wake-up: got %d subscribers, confirmed %v and error %v, want 1, true and nil", n, s.Confirmed(), s.Err())
			}
		})
	}
}

// Any number of messages results in one pending wake-up for each subscription of their
// channel, with RESP2 and RESP3. Other channels are not woken. A new subscription to a
// confirmed channel is woken immediately.
func TestMessageWakesItsChannelOnceAndNoOther(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		for _, protocol := range []int{2, 3} {
			m := start(t, server.Client(t, func(o *redis.Options) { o.Protocol = protocol }), Config{})
			a, other, last := m.confirmed(t, "a"), m.confirmed(t, "other"), m.confirmed(t, "last")
			b := m.Subscribe("a")
			if !takeWake(b) {
				t.Error("subscribing to a confirmed channel: got no immediate wake-up, want one")
			}
			for range 3 {
				for range 100 {
					publish(t, server, "a")
				}
				publish(t, server, "last") // comes after the others
				awaitWake(t, last)
				for _, s := range []*Subscription{a, b} {
					if !takeWake(s) || takeWake(s) {
						t.Errorf("RESP%d: got no wake-up or several for 100 messages, want one", protocol)
					}
				}
				if takeWake(other) {
					t.Errorf("RESP%d: got a wake-up for another channel's message, want none", protocol)
				}
			}
			m.Close()
		}
	})
}

// Each killed connection causes exactly one dial. All subscriptions are woken and
// confirmed again, and receive messages.
func TestKilledConnectionIsReplacedOnce(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		var n atomic.Int64
		m := start(t, server.Client(t, countDials(&n)), Config{})
		subs := []*Subscription{m.confirmed(t, "a"), m.confirmed(t, "b"), m.Subscribe("b")}
		takeWake(subs[2])
		for i := range int64(5) {
			kill(t, server)
			for _, s := range subs {
				awaitWake(t, s)
				awaitConfirmed(t, s)
			}
			publish(t, server, "b")
			awaitWake(t, subs[1])
			awaitWake(t, subs[2])
			if got := n.Load(); got != i+2 {
				t.Fatalf("got %d dials after %d kills, want %d", got, i+1, i+2)
			}
		}
	})
}

// During one second of an outage, thousands of new subscriptions cause at most 15 dials,
// and an existing one is not woken. After a restart, it is confirmed and gets messages.
func TestDialsBackOffWhileTheServerIsDownAndResumeAfterARestart(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		var n atomic.Int64
		m := start(t, server.Client(t, countDials(&n)), Config{})
		s := m.confirmed(t, "a")
		server.Kill()
		redistest.Eventually(t, waitTimeout, "the subscription is no longer confirmed", func() bool { return !s.Confirmed() })
		n.Store(0)
		// New subscriptions cause no additional dials while the server is down.
		down := time.Now()
		for i := 0; time.Since(down) < time.Second; i++ {
			m.Subscribe(string(rune('b' + i%500))).Close()
			time.Sleep(100 * time.Microsecond)
		}
		if got := n.Load(); got > 15 {
			t.Errorf("got %d dials in one second of the outage, want at most 15", got)
		}
		if takeWake(s) {
			t.Error("got a wake-up without a message or confirmation, want none")
		}
		if err := server.Restart(); err != nil {
			t.Fatal(err)
		}
		awaitConfirmed(t, s)
		publish(t, server, "a")
		awaitWake(t, s)
	})
}

// A channel whose wake-up is never consumed receives 10,000 messages, some of them large
// or binary. They leave one pending wake-up, and a later message on another channel
// arrives over the same connection.
func TestAFloodOfMessagesNeitherBlocksNorBreaksTheConnection(t *testing.T) {
	t.Parallel()
	// Disable the output limit. On a busy machine, the server would otherwise disconnect
	// a reader that is 32 MB behind.
	server := redistest.Start(t, "--client-output-buffer-limit", "pubsub", "0", "0", "0")
	// A reconnection would wake both subscriptions too, so the test counts the dials. The
	// long timeout keeps a busy machine from causing one.
	var n atomic.Int64
	m := start(t, server.Client(t, countDials(&n)), Config{Silence: time.Hour})
	flooded, s := m.confirmed(t, "flooded"), m.confirmed(t, "a")
	garbage := []string{"", "0", "\x00\r\n$-1\r\n", "*3\r\n", string(make([]byte, 100_000))}
	rdb := server.Client(t)
	for range 100 { // flooded's wake-up is not consumed
		if _, err := rdb.Pipelined(t.Context(), func(p redis.Pipeliner) error {
			for i := range 100 {
				p.Publish(t.Context(), "flooded", garbage[i%len(garbage)])
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	publish(t, server, "a")
	awaitWake(t, s)
	if !takeWake(flooded) || takeWake(flooded) || !s.Confirmed() {
		t.Error("got a wrong number of wake-ups or a lost subscription, want one wake-up and a confirmed subscription")
	}
	if got := n.Load(); got != 1 {
		t.Errorf("got %d dials, want 1", got)
	}
}

// The Changed callback may call the manager, and may block without blocking other
// callers. The test fails by deadlocking if the mutex is held.
func TestChangedIsCalledWithoutTheManagersMutex(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		var m *Manager
		hang, hangs := make(chan struct{}), make(chan struct{}, 1000)
		m = New(server.Client(t), Config{Changed: func(int) {
			m.Subscribe("from Changed").Close()
			hangs <- struct{}{}
			<-hang
		}})
		s := m.Subscribe("a")
		<-hangs
		s.Close()
		m.Subscribe("b").Close()
		close(hang)
		m.Close()
	})
}
