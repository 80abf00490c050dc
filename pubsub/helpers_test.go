package pubsub

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// waitTimeout only guards against hangs. No test relies on it to assert a duration.
const waitTimeout = 20 * time.Second

// A checkedManager is a Manager that must have no channels or sessions left after Close.
type checkedManager struct {
	*Manager
	subscribed atomic.Int64
}

// start returns a manager that is closed and checked when the test ends.
func start(t testing.TB, rdb redis.UniversalClient, config Config) *checkedManager {
	m := &checkedManager{}
	config.Changed = func(delta int) { m.subscribed.Add(int64(delta)) }
	m.Manager = New(rdb, config)
	t.Cleanup(func() {
		m.Close()
		if n := m.subscribed.Load(); n != 0 {
			t.Errorf("sum of the Changed calls after Close: got %d, want 0", n)
		}
		if n := len(m.topics) + len(m.pending) + len(m.delayed) + len(m.refused) + m.idle.Len() + len(m.sessions); n != 0 {
			t.Errorf("after Close: got %d remaining items, want none", n)
		}
	})
	return m
}

// confirmed subscribes, waits for the confirmation and consumes its wake-up.
func (m *checkedManager) confirmed(t testing.TB, channel string) *Subscription {
	t.Helper()
	s := m.Subscribe(channel)
	awaitConfirmed(t, s)
	return s
}

func awaitConfirmed(t testing.TB, s *Subscription) {
	t.Helper()
	for start := time.Now(); !s.Confirmed(); {
		awaitWake(t, s)
		if time.Since(start) > waitTimeout && !s.Confirmed() {
			t.Fatalf("%q: got wake-ups but no confirmation in %v, want a confirmation", s.topic.channel, waitTimeout)
		}
	}
	takeWake(s)
}

func awaitWake(t testing.TB, s *Subscription) {
	t.Helper()
	select {
	case <-s.Wake():
	case <-time.After(waitTimeout):
		t.Fatalf("%q: got no wake-up in %v, want one", s.topic.channel, waitTimeout)
	}
}

// takeWake consumes a pending wake-up and reports whether there was one.
func takeWake(s *Subscription) bool {
	select {
	case <-s.Wake():
		return true
	default:
		return false
	}
}

func publish(t testing.TB, server redistest.Backend, channel string) {
	t.Helper()
	rdb := redistest.NewClient(&redis.Options{Addr: server.Addr()})
	defer rdb.Close()
	if err := rdb.Publish(t.Context(), channel, "0").Err(); err != nil {
		t.Fatal(err)
	}
}

func numsub(t testing.TB, server *redistest.Server, channel string) int64 {
	t.Helper()
	v, err := server.Do(t.Context(), "PUBSUB", "NUMSUB", channel).Slice()
	if err != nil {
		t.Fatal(err)
	}
	return v[1].(int64)
}

// kill closes all pub/sub connections of the server. There must be at least one.
func kill(t testing.TB, server *redistest.Server) {
	t.Helper()
	if n, err := server.Do(t.Context(), "CLIENT", "KILL", "TYPE", "pubsub").Int(); err != nil || n == 0 {
		t.Fatalf("CLIENT KILL TYPE pubsub: got %d, %v, want at least 1", n, err)
	}
}

// countDials is a client option that counts dials in n.
func countDials(n *atomic.Int64) func(*redis.Options) {
	return func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if ctx.Err() == nil {
				n.Add(1)
			}
			return simnet.Dial(ctx, network, addr)
		}
	}
}

func viaProxy(p *faultproxy.Proxy) func(*redis.Options) {
	return func(o *redis.Options) { o.Addr = p.Addr() }
}

func newProxy(t *testing.T, server *redistest.Server) *faultproxy.Proxy {
	return faultproxy.New(t, server.Addr(), 1)
}
