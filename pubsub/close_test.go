package pubsub

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Close wakes all subscribers immediately, and waits at most closeTimeout for the dial.
func TestCloseIsBoundedIfADialIgnoresItsContext(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		hang, dialing := make(chan struct{}), make(chan struct{}, 100)
		rdb := redistest.NewClient(&redis.Options{Addr: "127.0.0.1:1", Dialer: func(context.Context, string, string) (net.Conn, error) {
			dialing <- struct{}{}
			<-hang
			return nil, net.ErrClosed
		}})
		defer rdb.Close()
		m := start(t, rdb, Config{Silence: silenceTimeout})
		s := m.Subscribe("a")
		<-dialing
		began := time.Now()
		closed := make(chan struct{})
		go func() { m.Close(); close(closed) }()
		awaitWake(t, s)
		if took := time.Since(began); took > slack {
			t.Errorf("got the wake-up after %v, want it immediately", took)
		}
		<-closed
		if took := time.Since(began); took > closeTimeout+slack {
			t.Errorf("Close: got %v, want at most %v", took, closeTimeout)
		}
		close(hang)
	})
}

// Close wakes confirmed and pending subscriptions, and leaves no channel subscribed. A
// later subscription is woken immediately, without a confirmation or an error. It is safe
// to close twice, to close a subscription afterwards, and to close an unused manager.
func TestCloseWakesAllSubscribersAndIsIdempotent(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		m := start(t, server.Client(t), Config{})
		a, b := m.confirmed(t, "a"), m.Subscribe("b")
		m.Close()
		m.Close()
		if !takeWake(a) || a.Confirmed() || !takeWake(b) {
			t.Error("Close: got a subscription without a wake-up, want all woken")
		}
		late := m.Subscribe("a")
		if !takeWake(late) || late.Confirmed() || late.Err() != nil {
			t.Error("subscribing after Close: got no wake-up, a confirmation or an error, want only a wake-up")
		}
		a.Close()
		late.Close()
		if n := m.subscribed.Load(); n != 0 {
			t.Errorf("got %d subscribed channels, want none", n)
		}
		New(server.Client(t), Config{}).Close() // never used
	})
}

// Close runs concurrently with subscriptions and a killed connection. The test detects
// hangs, leftover state and, with the race detector, data races.
func TestCloseIsSafeDuringConcurrentUse(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	rdb := server.Client(t)
	for range 20 {
		m := start(t, rdb, Config{Linger: time.Millisecond})
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() {
				for j := range 100 {
					s := m.Subscribe(string(rune('a' + (i+j)%10)))
					if j%10 == 0 {
						<-s.Wake()
					}
					s.Close()
				}
			})
		}
		m.confirmed(t, "a")
		server.Do(t.Context(), "CLIENT", "KILL", "TYPE", "pubsub")
		m.Close()
		wg.Wait()
	}
}
