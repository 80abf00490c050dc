package redistest

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// A Backend is a real server or a miniredis, for tests that run on both.
type Backend interface {
	Addr() string
	Client(t testing.TB, mutate ...func(*redis.Options)) *redis.Client
}

var (
	_ Backend = (*Server)(nil)
	_ Backend = Miniredis{}
)

// OnEachBackend runs test in virtual time on miniredis and on a real server.
func OnEachBackend(t *testing.T, test func(t *testing.T, rdb *redis.Client)) {
	RunVirtual(t, "miniredis", func(t *testing.T) { test(t, StartMiniredis(t).Client(t)) })
	RunVirtual(t, "redis", func(t *testing.T) { test(t, Start(t).Client(t)) })
}

// Miniredis adapts a miniredis to [Backend].
type Miniredis struct {
	*miniredis.Miniredis
	addr string
}

// Addr returns the host and port that clients connect to.
func (m Miniredis) Addr() string { return m.addr }

// StartMiniredis runs a miniredis in the test's process until the test ends. Unlike in a
// default miniredis, keys expire as time passes.
func StartMiniredis(t testing.TB) Miniredis {
	t.Helper()
	if simnet.Virtual() {
		return startVirtualMiniredis(t)
	}
	m := miniredis.RunT(t)
	m.ClockTTL(true)
	return Miniredis{m, m.Addr()}
}

func startVirtualMiniredis(t testing.TB) Miniredis {
	t.Helper()
	port, err := loopback.Hold()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(port.Close)
	listener, err := simnet.Listen(port.Addr())
	if err != nil {
		t.Fatal(err)
	}
	m := miniredis.NewMiniRedis()
	m.ClockTTL(true)
	var tasks sync.WaitGroup
	serve(listener, &tasks, func(client net.Conn) {
		server, err := m.Dial()
		if err != nil {
			return
		}
		defer server.Close()
		tasks.Go(func() {
			_, _ = io.Copy(client, server)
			_ = client.Close()
			_, _ = io.Copy(io.Discard, server) // miniredis blocks until its output is read
		})
		_, _ = io.Copy(delayedWriter{server}, client)
	})
	t.Cleanup(func() {
		_ = listener.Close()
		synctest.Wait() // a Dial after Close would start miniredis again
		m.Close()
		tasks.Wait()
	})
	return Miniredis{m, port.Addr()}
}

// delayedWriter delays each write by RoundTrip.
type delayedWriter struct{ io.Writer }

func (w delayedWriter) Write(p []byte) (int, error) {
	time.Sleep(RoundTrip)
	return w.Writer.Write(p)
}

// Client returns a client that is closed when the test ends.
func (m Miniredis) Client(t testing.TB, mutate ...func(*redis.Options)) *redis.Client {
	t.Helper()
	return client(t, m.Addr(), mutate)
}
