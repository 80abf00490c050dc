package holdfasttest

import (
	"context"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// Down makes the server of client refuse all commands, also those of its peers, until
// [Up] or the end of t. It does nothing if the server is already down.
//
// Calls behave as in a real outage. A single attempt to acquire fails immediately with
// [holdfast.ErrUnavailable], and a waiting call retries until its wait ends. Unlock and
// queries retry for 3 seconds or until their context's deadline. Holds are lost when their
// trust windows end. The server keeps its data, and leases continue to expire. [Busy] and
// [Lose] still work.
func Down(t testing.TB, client *holdfast.Client) {
	t.Helper()
	if s := serverOf(t, "Down", client); s.setDown(true) {
		s.undoAfterSubtest(t, s.endOutage)
	}
}

// Up ends the outage that [Down] began. New calls succeed immediately, and waiting calls
// resume with their next retry, which for observers takes up to 500 ms. It does nothing if
// the server is not down. If a quorum lock has noticed the outage, Up advances the clock of
// a synctest bubble by a nanosecond.
func Up(t testing.TB, client *holdfast.Client) {
	t.Helper()
	serverOf(t, "Up", client).endOutage()
}

// endOutage first lets the commands in flight fail. A quorum call returns without waiting
// for all of its acquires, which would otherwise make a free lock briefly busy.
func (s *server) endOutage() {
	if s.hasFailedQuorum() {
		// In a bubble, this waits until all other goroutines are blocked. synctest.Wait would
		// panic outside one, or alongside the test's own call.
		time.Sleep(time.Nanosecond)
	}
	s.setDown(false)
}

// hasFailedQuorum reports whether s is down, and a quorum lock has noticed that.
func (s *server) hasFailedQuorum() bool {
	s.lock()
	defer s.unlock()
	for _, value := range clients.Range {
		if c := value.(*testClient); c.server == s && c.backend.Server.IsUnresponsive() {
			return s.down
		}
	}
	return false
}

func (s *server) setDown(down bool) (changed bool) {
	s.lock()
	defer s.unlock()
	changed, s.down = s.down != down, down
	return changed
}

// An outageHook gives each command of a client its turn, and fails it while the server is
// down. Failing in the dialer instead would make go-redis retry, and log to stderr.
//
// Subscriptions bypass hooks and stay connected, so that waiters need not sit out a
// reconnect delay after Up.
type outageHook struct{ client *testClient }

func (outageHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h outageHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		switch {
		case cmd.Name() != "hello":
			return h.send(func() error { return next(ctx, cmd) }, cmd)
		case len(cmd.Args()) > 1: // the handshake of a command that already has the turn
			return next(ctx, cmd)
		}
		// The library asks whether the server is a cluster, and an empty reply means no.
		// It must not need the turn, because Lose starts releases that wait for it.
		return nil
	}
}

func (h outageHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		return h.send(func() error { return next(ctx, cmds) }, cmds...)
	}
}

func (h outageHook) send(next func() error, cmds ...redis.Cmder) error {
	s := h.client.server
	s.lock()
	defer s.unlock()
	var err error
	switch {
	case s.closed:
		err = redis.ErrClosed
	case s.down && !h.client.testEnded.Load():
		err = &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	default:
		return next()
	}
	for _, cmd := range cmds {
		cmd.SetErr(err)
	}
	return err
}
