package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/bench/internal/worker"
)

// childVariable makes this program run as a child process, which serves its parent's
// requests on standard input and output.
const childVariable = "HOLDFAST_BENCH_CHILD"

// A Child is the net/rpc service of a child process. Workloads add their own methods.
type Child struct {
	worker.Worker

	addr       string
	locker     locker
	fleet      fleet
	candidates *candidates

	mu    sync.Mutex
	locks map[string]mutex
}

// runChild serves until the parent closes standard input.
func runChild() {
	server := rpc.NewServer()
	if err := server.Register(&Child{locks: map[string]mutex{}}); err != nil {
		fmt.Fprintln(os.Stderr, "bench child:", err)
		os.Exit(1)
	}
	server.ServeConn(pipes{os.Stdin, os.Stdout})
}

// OpenArgs configure a child's client.
type OpenArgs struct {
	Peer  string
	Addr  string
	Lease time.Duration
}

// Open creates the child's client. It must be called once, before the methods that use
// it.
func (c *Child) Open(args OpenArgs, _ *struct{}) error {
	p, ok := peerNamed(args.Peer)
	if !ok {
		return fmt.Errorf("unknown peer %q", args.Peer)
	}
	l, err := p.open(args.Addr, args.Lease)
	c.addr, c.locker = args.Addr, l
	return err
}

// Lock waits for a lock, and returns the time at which it was acquired.
func (c *Child) Lock(name string, acquired *time.Time) error {
	err := c.named(name).Lock(context.Background()) // the parent kills a child that hangs
	*acquired = time.Now()
	return err
}

// Unlock releases a lock, and returns the time just before the release.
func (c *Child) Unlock(name string, released *time.Time) error {
	m := c.named(name)
	*released = time.Now()
	return m.Unlock(context.Background())
}

func (c *Child) named(name string) mutex {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, ok := c.locks[name]
	if !ok {
		m = c.locker.Named(name)
		c.locks[name] = m
	}
	return m
}

// A child is the parent's handle of a child process.
type child struct {
	ctx    context.Context
	rpc    *rpc.Client
	cmd    *exec.Cmd
	cancel context.CancelFunc
}

// startChild spawns a child and opens its client.
func startChild(ctx context.Context, open OpenArgs) (*child, error) {
	c, err := spawn(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.call("Open", open, &struct{}{}); err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

// spawn starts this program as a child. The child is killed by stop, or when ctx is done.
func spawn(ctx context.Context) (*child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return spawnProgram(ctx, self)
}

// spawnProgram is like spawn, for any program that serves methods of Child.
func spawnProgram(ctx context.Context, program string) (*child, error) {
	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, program)
	cmd.Env = append(os.Environ(), childVariable+"=1")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		cancel()
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return nil, errors.Join(err, in.Close())
	}
	return &child{ctx: ctx, rpc: rpc.NewClient(pipes{out, in}), cmd: cmd, cancel: cancel}, nil
}

// call calls a method of Child. It returns when ctx is done at the latest, because the
// child is then killed.
func (c *child) call(method string, args, reply any) error {
	if err := c.rpc.Call("Child."+method, args, reply); err != nil {
		return errors.Join(fmt.Errorf("child: %w", err), c.ctx.Err())
	}
	return nil
}

// startLock starts Child.Lock in the background, and returns a function that waits for
// it.
func (c *child) startLock(name string) func() (time.Time, error) {
	var acquired time.Time
	done := make(chan error, 1)
	go func() { done <- c.call("Lock", name, &acquired) }() // returns when the child exits at the latest
	return func() (time.Time, error) {
		err := <-done
		return acquired, err
	}
}

func (c *child) unlock(name string) (released time.Time, err error) {
	err = c.call("Unlock", name, &released)
	return released, err
}

// stop kills the child without releasing its locks.
func (c *child) stop() {
	c.cancel()
	_ = c.rpc.Close()
	_ = c.cmd.Wait() // "signal: killed"
}

// pipes combines two one-way streams into a connection.
type pipes struct {
	io.ReadCloser
	io.Writer
}

// Close closes both streams.
func (p pipes) Close() error {
	err := p.ReadCloser.Close()
	if w, ok := p.Writer.(io.Closer); ok {
		err = errors.Join(err, w.Close())
	}
	return err
}
