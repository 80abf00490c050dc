package redistest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest/loopback"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// startTimeout limits the time until a new server replies to PING.
const startTimeout = 20 * time.Second

// A Server is one redis-server process. It is safe for concurrent use.
type Server struct {
	// Port is its TCP port on 127.0.0.1. It stays the same across restarts.
	Port int

	dir   string
	clock *Clock // nil if the server uses the machine's clock
	held  *loopback.Port
	admin *redis.Client

	mu     sync.Mutex // guards the fields below
	args   []string
	run    *process
	bridge *bridge // nil in real time
}

// Start starts a server without persistence, and returns once it replies to PING. args
// are passed to redis-server, as in "--maxmemory", "1mb", and override the defaults. When
// the test ends, the server is closed, and the test fails if it has crashed.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	return start(t, loopback.Hold, simnet.Virtual(), args)
}

func start(t testing.TB, hold func() (*loopback.Port, error), withClock bool, args []string) *Server {
	t.Helper()
	NeedServer(t)
	var clock *Clock
	if withClock {
		clock = newClock(t)
		// jemalloc's background thread computes deadlines from this clock, but the kernel
		// compares them with the real one. If this clock is behind, the thread spins.
		args = append([]string{"--jemalloc-bg-thread", "no"}, args...)
	}
	s, err := launch(hold, clock, args)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if report := s.crashReport(); report != "" {
			t.Errorf("redistest: the server on %s crashed: %s", s.Addr(), report)
		}
		s.Close()
	})
	return s
}

// Launch is like [Start] for use outside a test. The caller must close the server.
func Launch(args ...string) (*Server, error) { return launch(loopback.Hold, nil, args) }

func launch(hold func() (*loopback.Port, error), clock *Clock, args []string) (*Server, error) {
	s, err := prepare(hold)
	if err != nil {
		return nil, err
	}
	s.clock = clock
	s.args = append([]string{
		"--port", strconv.Itoa(s.Port), "--bind", "127.0.0.1", "--dir", s.dir,
		"--save", "", "--appendonly", "no",
		// Synchronize a replica immediately, instead of waiting 5 s for more replicas.
		"--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "0",
	}, args...)
	return s, s.closeOnError(s.Restart())
}

// prepare reserves a directory and a port for a server, without starting it.
func prepare(hold func() (*loopback.Port, error)) (*Server, error) {
	dir, err := os.MkdirTemp("", "redistest-")
	if err != nil {
		return nil, err
	}
	held, err := hold()
	if err != nil {
		_ = os.RemoveAll(dir)
		return nil, err
	}
	return &Server{
		Port: held.Number, dir: dir, held: held,
		admin: NewClient(&redis.Options{
			Addr: held.Addr(), Protocol: 2, DisableIdentity: true, ReadTimeout: Limit(5 * time.Second),
			MaintNotificationsConfig: withoutMaintNotifications(),
			MaxRetries:               -1, DialerRetries: 1, ContextTimeoutEnabled: true,
		}),
	}, nil
}

// closeOnError closes the server if err is not nil, and returns err.
func (s *Server) closeOnError(err error) error {
	if err != nil {
		s.Close()
	}
	return err
}

// Close kills the server, removes its directory and releases its port.
func (s *Server) Close() {
	s.Kill()
	_ = s.admin.Close()
	_ = os.RemoveAll(s.dir)
	s.held.Close()
}

// Addr returns the server's host and port.
func (s *Server) Addr() string { return s.held.Addr() }

// portOf returns the port of a host:port address.
func portOf(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

// Dir returns the server's working directory, which has redis.log and any saved data.
func (s *Server) Dir() string { return s.dir }

// Version returns the server's version, such as 7, 0 for 7.0.15.
func (s *Server) Version() (major, minor int) {
	v, _ := version() // the binary exists, because the server was started
	return v[0], v[1]
}

// PID returns the ID of the current or most recent process, or 0 before the first start.
func (s *Server) PID() int {
	if run := s.process(); run != nil {
		return run.pid()
	}
	return 0
}

// Running reports whether the server's process exists, even if it is paused.
func (s *Server) Running() bool {
	run := s.process()
	return run != nil && run.running()
}

func (s *Server) process() *process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.run
}

func (s *Server) currentBridge() *bridge {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bridge
}

// Kill sends SIGKILL and waits for the server to exit. It does nothing to a dead server.
func (s *Server) Kill() {
	if run := s.process(); run != nil {
		run.kill()
	}
	if b := s.currentBridge(); b != nil {
		b.close()
	}
}

// Stop shuts the server down gracefully, so that it saves its data if configured to. It
// kills the server after HangTimeout.
func (s *Server) Stop() {
	if run := s.process(); run != nil {
		inRealTime(func() { run.terminate(HangTimeout) })
	}
	s.Kill()
}

// Pause suspends the server with SIGSTOP, and returns once it has stopped. Connections
// stay open, but get no replies.
func (s *Server) Pause() error {
	run := s.process()
	if run == nil || !run.running() {
		return s.wrapError("pause", os.ErrProcessDone)
	}
	if b := s.currentBridge(); b != nil {
		b.setPaused(true)
		return nil
	}
	return s.wrapError("pause", run.pause())
}

// Resume continues a paused server.
func (s *Server) Resume() error {
	run := s.process()
	if run == nil {
		return s.wrapError("resume", os.ErrProcessDone)
	}
	if b := s.currentBridge(); b != nil {
		b.setPaused(false)
		return nil
	}
	return s.wrapError("resume", run.cmd.Process.Signal(syscall.SIGCONT))
}

// Restart kills the server if it is running, and starts it on the same port and in the
// same directory, with args added to its arguments. It waits up to 20 s for a reply to
// PING.
func (s *Server) Restart(args ...string) error {
	if simnet.Virtual() {
		return s.restartVirtual(args)
	}
	if err := s.Spawn(args...); err != nil {
		return err
	}
	return s.wrapError("start", s.waitReady())
}

// restartVirtual starts the process in real time and connects it to the bubble.
func (s *Server) restartVirtual(args []string) (err error) {
	if s.clock == nil {
		return errors.New("redistest: this kind of server does not support virtual time")
	}
	s.Kill()
	s.mu.Lock()
	s.bridge = nil
	s.mu.Unlock()
	s.clock.unfreeze()
	if inRealTime(func() { err = s.Restart(args...) }); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bridge, err = newBridge(s.Addr(), s.clock)
	return err
}

// Spawn is like [Server.Restart], but returns before the server listens or has loaded its
// data. It does not support virtual time.
func (s *Server) Spawn(args ...string) error {
	s.Kill()
	s.addArgs(args...)
	s.mu.Lock()
	defer s.mu.Unlock()
	var env []string
	if s.clock != nil {
		env = s.clock.env
	}
	path, err := binary()
	if err != nil {
		return err
	}
	run, err := startProcess(path, s.dir, env, s.args)
	if err != nil {
		return err
	}
	s.run = run
	return nil
}

func (s *Server) addArgs(args ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.args = append(s.args, args...)
}

// Do sends a command on an administrative connection, without retries. Use it to inspect
// and configure the server. With --requirepass it fails, so use [Server.Client] instead.
//
// It does not dial a dead server. After several refused dials, go-redis would stop
// dialing for a second, and commands would still fail after a restart.
func (s *Server) Do(ctx context.Context, args ...any) *redis.Cmd {
	if !s.Running() {
		cmd := redis.NewCmd(ctx, args...)
		cmd.SetErr(s.wrapError("query", os.ErrProcessDone))
		return cmd
	}
	return s.admin.Do(ctx, args...)
}

// Client returns a client that is closed when the test ends. It has the default options
// of go-redis unless mutate changes them.
func (s *Server) Client(t testing.TB, mutate ...func(*redis.Options)) *redis.Client {
	t.Helper()
	return client(t, s.Addr(), mutate)
}

func client(t testing.TB, addr string, mutate []func(*redis.Options)) *redis.Client {
	options := &redis.Options{Addr: addr}
	for _, change := range mutate {
		change(options)
	}
	c := NewClient(options)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// waitReady pings the server until it replies with PONG or NOAUTH. A server that replies
// with LOADING is not ready.
func (s *Server) waitReady() error {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	return poll(ctx, func() error {
		if !s.Running() {
			return permanentError{fmt.Errorf("redis-server exited: %s", s.logTail())}
		}
		reply, err := s.ping()
		if err == nil && !strings.HasPrefix(reply, "+PONG") && !strings.HasPrefix(reply, "-NOAUTH") {
			err = fmt.Errorf("PING: %s", strings.TrimSpace(reply))
		}
		return err
	})
}

func (s *Server) ping() (string, error) {
	conn, err := net.DialTimeout("tcp", s.Addr(), time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := conn.Write([]byte("PING\r\n")); err != nil {
		return "", err
	}
	return bufio.NewReader(conn).ReadString('\n')
}

// logTail returns the end of the server's log.
func (s *Server) logTail() string {
	text, err := os.ReadFile(filepath.Join(s.dir, "redis.log"))
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-1500):])
}

// crashReport returns the log around the start of the bug report if the server has
// crashed, and "" otherwise.
func (s *Server) crashReport() string {
	if s.Running() {
		return ""
	}
	text, _ := os.ReadFile(filepath.Join(s.dir, "redis.log"))
	before, report, crashed := strings.Cut(string(text), " BUG REPORT START")
	if !crashed {
		return ""
	}
	return before[max(0, len(before)-800):] + report[:min(len(report), 400)]
}

func (s *Server) wrapError(action string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("redistest: %s the server on %s: %w", action, s.Addr(), err)
}

// closeAll closes the servers concurrently, skipping nil entries.
func closeAll(servers []*Server) {
	var group sync.WaitGroup
	for _, s := range servers {
		if s != nil {
			group.Go(s.Close)
		}
	}
	group.Wait()
}

// concurrently runs task(0) to task(n-1) concurrently and joins their errors.
func concurrently(n int, task func(i int) error) error {
	failures := make([]error, n)
	var group sync.WaitGroup
	for i := range n {
		group.Go(func() { failures[i] = task(i) })
	}
	group.Wait()
	return errors.Join(failures...)
}
