package pubsub

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// silenceTimeout is a short value for Config.Silence.
const silenceTimeout = 500 * time.Millisecond

// slack allows for round trips and the polling interval.
const slack = 60 * time.Millisecond

// awaitLost waits until s is no longer confirmed. That must take between half of timeout
// and all of it.
func awaitLost(t *testing.T, s *Subscription, timeout time.Duration) {
	t.Helper()
	began := time.Now()
	redistest.Eventually(t, waitTimeout, "the subscription is no longer confirmed", func() bool { return !s.Confirmed() })
	if took := time.Since(began); took > timeout+slack || took < timeout/2 {
		t.Errorf("got the loss detected after %v, want %v or slightly less", took, timeout)
	} else {
		t.Logf("loss detected after %v with a timeout of %v", took.Round(time.Millisecond), timeout)
	}
}

// The network drops all traffic without closing the connection. The manager detects that
// within Config.Silence, 3 s by default, and subscribes on a new connection.
func TestHalfOpenConnectionIsReplaced(t *testing.T) {
	for _, config := range []Config{{Silence: silenceTimeout}, {}} {
		allowed := config.Silence
		if allowed == 0 {
			allowed = 3 * time.Second
		}
		redistest.RunVirtual(t, allowed.String(), func(t *testing.T) {
			server := redistest.Start(t)
			proxy := faultproxy.New(t, server.Addr(), 1)
			m := start(t, server.Client(t, viaProxy(proxy)), config)
			s := m.confirmed(t, "a")
			proxy.BlackHolePubSub(true)
			awaitLost(t, s, allowed)
			proxy.BlackHolePubSub(false)
			awaitConfirmed(t, s)
			publish(t, server, "a")
			awaitWake(t, s)
		})
	}
}

// The subscription loses its confirmation within Config.Silence. After the pause, it is
// confirmed again and receives messages, and one made during the pause is confirmed too.
func TestAPausedServerIsDetectedAndUsedAgainWhenItResumes(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		m := start(t, server.Client(t), Config{Silence: silenceTimeout})
		s := m.confirmed(t, "a")
		if err := server.Pause(); err != nil {
			t.Fatal(err)
		}
		awaitLost(t, s, silenceTimeout)
		late := m.Subscribe("late")
		if err := server.Resume(); err != nil {
			t.Fatal(err)
		}
		awaitConfirmed(t, s)
		awaitConfirmed(t, late)
		publish(t, server, "a")
		awaitWake(t, s)
	})
}

// The server accepts connections but does not reply, from the first dial on. Subscribe
// and Subscription.Close do not block, and the channel is confirmed once the server
// replies.
func TestAServerThatNeverRepliedIsRedialedWithoutBlockingCallers(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		proxy := faultproxy.New(t, server.Addr(), 1)
		proxy.BlackHole(true)
		var n atomic.Int64
		rdb := server.Client(t, viaProxy(proxy), countDials(&n), func(o *redis.Options) { o.ReadTimeout = time.Second })
		m := start(t, rdb, Config{Silence: silenceTimeout})
		began := time.Now()
		s := m.Subscribe("a")
		m.Subscribe("b").Close()
		if took := time.Since(began); took > slack {
			t.Errorf("Subscribe and Close: got %v, want no delay", took)
		}
		redistest.Eventually(t, waitTimeout, "the client has dialed three times", func() bool { return n.Load() >= 3 })
		if s.Confirmed() || takeWake(s) {
			t.Error("got a confirmation or wake-up without a reply, want none")
		}
		proxy.BlackHole(false)
		awaitConfirmed(t, s)
		publish(t, server, "a")
		awaitWake(t, s)
	})
}

// An idle connection gets a PING about every third of Config.Silence. After six, it is
// still the same connection, and the subscription is confirmed and has not been woken.
func TestAnIdleConnectionIsPingedAndKept(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		proxy := faultproxy.New(t, server.Addr(), 1)
		m := start(t, server.Client(t, viaProxy(proxy)), Config{Silence: silenceTimeout})
		s := m.confirmed(t, "a")
		began := time.Now()
		redistest.Eventually(t, waitTimeout, "6 PINGs have been sent", func() bool { return proxy.Seen()["PING"] >= 6 })
		if took := time.Since(began); took < 6*silenceTimeout/4 {
			t.Errorf("got 6 PINGs in %v with a timeout of %v, want about one per third of the timeout", took, silenceTimeout)
		}
		if conns := proxy.PubSubConns(); len(conns) != 1 || conns[0] != 1 || !s.Confirmed() || takeWake(s) {
			t.Errorf("got connections %v and confirmed %v, want the first connection, confirmed and without a wake-up", conns, s.Confirmed())
		}
	})
}

func TestNoPingIsSentWhileMessagesArrive(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		proxy := faultproxy.New(t, server.Addr(), 1)
		m := start(t, server.Client(t, viaProxy(proxy)), Config{Silence: 2 * time.Second})
		s := m.confirmed(t, "a")
		for began := time.Now(); time.Since(began) < time.Second; {
			publish(t, server, "a")
			awaitWake(t, s)
			time.Sleep(50 * time.Millisecond)
		}
		if n := proxy.Seen()["PING"]; n != 0 {
			t.Errorf("got %d PINGs, want none", n)
		}
	})
}

// Every dial hangs until its context is canceled. Each is canceled when its session times
// out, so at most two of ten overlap, and Close returns without delay.
func TestHangingDialsAreCanceledAndDoNotAccumulate(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var active, peak atomic.Int64
		var n atomic.Int64
		rdb := redistest.NewClient(&redis.Options{Addr: "127.0.0.1:1", Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
			n.Add(1)
			peak.Store(max(peak.Load(), active.Add(1)))
			defer active.Add(-1)
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		defer rdb.Close()
		m := start(t, rdb, Config{Silence: 50 * time.Millisecond})
		m.Subscribe("a")
		redistest.Eventually(t, waitTimeout, "the client has dialed 10 times", func() bool { return n.Load() >= 10 })
		if got := peak.Load(); got > 2 {
			t.Errorf("got %d concurrent dials, want at most 2", got)
		}
		began := time.Now()
		m.Close()
		if took := time.Since(began); took > slack {
			t.Errorf("Close: got %v, want no delay", took)
		}
	})
}

// Only the 1st, 2nd, 4th and 8th of consecutive failures are meant to be logged, so seven
// or eight failures must produce between one and four warnings.
func TestRepeatedConnectionFailuresAreLoggedLessAndLessOften(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		var lines reconnectLogCounter
		rdb := redistest.NewClient(&redis.Options{Addr: "127.0.0.1:1"})
		defer rdb.Close()
		m := start(t, rdb, Config{Logger: slog.New(slog.NewTextHandler(&lines, nil))})
		m.Subscribe("a")
		redistest.Eventually(t, waitTimeout, "the connection has failed 7 times", func() bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			f := m.failures[""]
			return f != nil && f.failures >= 7
		})
		if n := lines.n.Load(); n == 0 || n > 4 {
			t.Errorf("got %d lines for 7 or 8 failures, want 1 to 4", n)
		}
	})
}

// A reconnectLogCounter counts the warnings about lost connections that are written to
// it.
type reconnectLogCounter struct{ n atomic.Int64 }

func (l *reconnectLogCounter) Write(p []byte) (int, error) {
	l.n.Add(int64(strings.Count(string(p), "pub/sub connection lost; reconnecting")))
	return len(p), nil
}

// A hanging write holds go-redis's mutex, which also blocks closing the connection. The
// manager still times out after 3 s, and not earlier. Within 100 ms, both subscriptions
// are confirmed on a new connection and woken.
func TestAConnectionWithAHangingWriteIsReplaced(t *testing.T) {
	withFakeServer(t, func(t *testing.T, f *fakeCluster, m *Manager) {
		s := m.Subscribe("a")
		time.Sleep(10 * time.Millisecond) // virtual
		f.do(func() { f.nodes[""].stalled, f.nodes[""].blocked = true, true })
		late := m.Subscribe("b")
		time.Sleep(2900 * time.Millisecond) // virtual
		// The server accepts new connections again, but the write hangs until its
		// timeout.
		f.do(func() { f.nodes[""].stalled, f.nodes[""].blocked = false, false })
		time.Sleep(80 * time.Millisecond) // virtual; 2.98 s after the last frame at the latest
		if !s.Confirmed() {
			t.Error("got the subscription lost before the timeout, want it confirmed")
		}
		takeWake(s)
		time.Sleep(120 * time.Millisecond) // virtual
		if !s.Confirmed() || !late.Confirmed() || !takeWake(s) || !takeWake(late) {
			t.Errorf("100 ms after the timeout: got confirmed %v and %v, want both confirmed and woken", s.Confirmed(), late.Confirmed())
		}
	})
}

// The server drops commands for 3.1 s, just over the default Config.Silence, but keeps
// delivering messages. These must not keep the connection alive: a channel whose
// SUBSCRIBE was dropped is confirmed and woken within a second after the fault.
func TestAConnectionThatDeliversMessagesButNoRepliesIsReplaced(t *testing.T) {
	withFakeServer(t, func(t *testing.T, f *fakeCluster, m *Manager) {
		m.Subscribe("a")
		time.Sleep(10 * time.Millisecond) // virtual
		f.do(func() { f.nodes[""].dropsCommands = true })
		late := m.Subscribe("b")
		for range 31 {
			f.publish("a")
			time.Sleep(100 * time.Millisecond) // virtual
		}
		f.do(func() { f.nodes[""].dropsCommands = false })
		for range 10 {
			f.publish("a")
			time.Sleep(100 * time.Millisecond) // virtual
		}
		if !late.Confirmed() || !takeWake(late) {
			t.Error("one second after the fault: got no confirmation or wake-up, want both")
		}
	})
}
