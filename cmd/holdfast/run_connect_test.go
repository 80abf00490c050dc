//go:build unix

package main

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/alicebob/miniredis/v2"
	miniserver "github.com/alicebob/miniredis/v2/server"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/clitest"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// A startingServer is a mock that fails every command until it is ready.
type startingServer struct {
	*miniredis.Miniredis
	ready    atomic.Bool
	failures atomic.Int64
}

func newStartingServer(t *testing.T, fail func(*miniserver.Peer)) *startingServer {
	s := &startingServer{Miniredis: miniredis.RunT(t)}
	s.Server().SetPreHook(func(peer *miniserver.Peer, _ string, _ ...string) bool {
		if s.ready.Load() {
			return false
		}
		s.failures.Add(1)
		fail(peer)
		return true
	})
	return s
}

// awaitRetries waits for more failures than the retries of go-redis cause.
func (s *startingServer) awaitRetries(t *testing.T) {
	t.Helper()
	redistest.Eventually(t, redistest.HangTimeout, "run keeps trying", func() bool { return s.failures.Load() > 16 })
}

func replyLoading(peer *miniserver.Peer) {
	peer.WriteError("LOADING Redis is loading the dataset in memory")
}

// While the server replies with LOADING or closes connections, run retries within --wait
// or --timeout. It then runs the command, and does not repeat its warning about an
// ignored flag.
func TestRunWaitsForRedisToStart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fail  func(*miniserver.Peer)
		flags string
	}{
		"loading":            {replyLoading, "--wait 1h"},
		"closed connections": {(*miniserver.Peer).Close, "--timeout 1h"},
		"semaphore":          {replyLoading, "--wait 1h --kind semaphore --permits 1"},
		"quorum":             {replyLoading, "--wait 1h --quorum"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStartingServer(t, c.fail)
			args := append([]string{"run", "orders", "--redis", s.Addr()}, strings.Fields(c.flags)...)
			if name == "quorum" {
				down := newStartingServer(t, replyLoading)
				args = append(args, quorumFile(t, down.Addr()+"\n"+s.Addr()+"\n"+redistest.Start(t).Addr()))
			}
			p := clitest.Start(t, append(args, "--", "sh", "-c", "exit 7")...)
			s.awaitRetries(t)
			s.ready.Store(true)
			want(t, "run", p.Status(redistest.HangTimeout), 7, p.Stderr.String())
			if got := p.Stderr.String(); strings.Count(got, "is ignored") > 1 {
				t.Errorf("got %q, want each warning once", got)
			}
		})
	}
}

// run exits with ExitUnavailable when --wait ends, despite -E 0. It does so without
// waiting if a server, Sentinel or quorum member requires a password. After SIGTERM it
// exits with ExitInterrupted.
func TestRunStopsWaitingForRedisOnTimeoutAuthErrorOrSignal(t *testing.T) {
	t.Parallel()
	gone := redistest.Start(t)
	gone.Kill()
	status, _, stderr := runCLI(t, gone.Addr(), "run", "orders", "--wait", "1s", "-E", "0", "--", "true")
	want(t, "the wait expires", status, cli.ExitUnavailable, stderr, "waited 1s", "connection refused")

	protected := redistest.Start(t)
	protected.Do(t.Context(), "CONFIG", "SET", "requirepass", "s3cret")
	status, _, stderr = runCLI(t, protected.Addr(), "run", "orders", "--wait", "1h", "--", "true")
	want(t, "no password", status, cli.ExitUnavailable, stderr, "NOAUTH")
	sentinel := miniredis.RunT(t)
	sentinel.Server().SetPreHook(mockSentinel(protected, "default:s3cret"))
	status, _, stderr = runCLI(t, sentinel.Addr()+"?master_name=m", "run", "orders", "--wait", "1h", "--", "true")
	want(t, "no password for a Sentinel", status, cli.ExitUnavailable, stderr, "NOAUTH")
	status, _, stderr = runCLI(t, gone.Addr(), "run", "orders", "--wait", "1h", "--quorum", quorumFile(t, protected.Addr()), "--", "true")
	want(t, "no password for a quorum", status, cli.ExitUnavailable, stderr, "no quorum", "NOAUTH")

	loading := newStartingServer(t, replyLoading)
	p := clitest.Start(t, "run", "orders", "--redis", loading.Addr(), "--wait", "1h", "--", "true")
	loading.awaitRetries(t)
	p.Signal(syscall.SIGTERM)
	want(t, "SIGTERM", p.Status(redistest.HangTimeout), cli.ExitInterrupted, p.Stderr.String())
}
