package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// A server is a redis-server that this run started on a loopback port. By default it has
// no persistence.
type server struct {
	addr   string
	cmd    *exec.Cmd
	dir    string
	exited chan struct{} // closed when the process has exited
}

// startServer starts the redis-server that HOLDFAST_REDIS_SERVER names, or the one in
// PATH, with any further arguments.
func startServer(ctx context.Context, args ...string) (*server, error) {
	binary, err := exec.LookPath(cmp.Or(os.Getenv("HOLDFAST_REDIS_SERVER"), "redis-server"))
	if err != nil {
		return nil, fmt.Errorf("no redis-server: install it, or name one in HOLDFAST_REDIS_SERVER: %w", err)
	}
	for range 5 { // another process may take the free port first
		var s *server
		if s, err = startServerOnce(ctx, binary, args); err == nil {
			return s, nil
		}
	}
	return nil, err
}

func startServerOnce(ctx context.Context, binary string, args []string) (*server, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "holdfast-bench")
	if err != nil {
		return nil, err
	}
	args = append([]string{"--port", port, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--dir", dir}, args...)
	s := &server{
		addr:   net.JoinHostPort("127.0.0.1", port),
		cmd:    exec.Command(binary, args...),
		dir:    dir,
		exited: make(chan struct{}),
	}
	if err := s.cmd.Start(); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	go func() { // returns when the process exits
		_ = s.cmd.Wait()
		close(s.exited)
	}()
	if err := s.awaitReady(ctx); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

// awaitReady waits until the server replies to PING.
func (s *server) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for {
		if probe, err := openStats(s.addr); err == nil {
			probe.close()
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-s.exited:
			return errors.New("redis-server exited during startup")
		case <-ctx.Done():
			return fmt.Errorf("redis-server does not reply: %w", ctx.Err())
		}
	}
}

func (s *server) stop() {
	_ = s.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-s.exited:
	case <-time.After(5 * time.Second):
		_ = s.cmd.Process.Kill()
		<-s.exited
	}
	_ = os.RemoveAll(s.dir)
}

func freePort() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	port := l.Addr().(*net.TCPAddr).Port
	return strconv.Itoa(port), l.Close()
}
