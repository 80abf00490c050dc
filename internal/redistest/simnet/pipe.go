package simnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// A pipe is one end of an in-memory connection. Unlike [net.Pipe], it buffers writes,
// can be half-closed or reset, and returns the errors of a socket.
type pipe struct {
	addr    net.Addr
	peer    *pipe
	mu      *sync.Mutex // shared by both ends
	changed *sync.Cond  // wakes this end's readers

	received      bytes.Buffer
	readErr       error // returned once received is drained
	closed        bool
	resetOnClose  bool
	readDeadline  time.Time
	writeDeadline time.Time
}

func newPipe(addr net.Addr) (a, b *pipe) {
	mu := new(sync.Mutex)
	a = &pipe{addr: addr, mu: mu, changed: sync.NewCond(mu)}
	b = &pipe{addr: addr, mu: mu, changed: sync.NewCond(mu), peer: a}
	a.peer = b
	return a, b
}

func expired(deadline time.Time) bool { return !deadline.IsZero() && time.Until(deadline) <= 0 }

func (p *pipe) Read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		switch {
		case p.closed:
			return 0, opError("read", p.addr, net.ErrClosed)
		case expired(p.readDeadline):
			return 0, opError("read", p.addr, os.ErrDeadlineExceeded)
		case p.received.Len() > 0:
			return p.received.Read(b)
		case p.readErr != nil:
			return 0, p.readErr
		}
		p.wait()
	}
}

// wait blocks until the state changes or the read deadline expires. p.mu is held.
func (p *pipe) wait() {
	if !p.readDeadline.IsZero() {
		timer := time.AfterFunc(time.Until(p.readDeadline), func() { _ = p.update(func() {}) })
		defer timer.Stop()
	}
	p.changed.Wait()
}

func (p *pipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		return 0, opError("write", p.addr, net.ErrClosed)
	case expired(p.writeDeadline):
		return 0, opError("write", p.addr, os.ErrDeadlineExceeded)
	case p.peer.readErr != nil, p.peer.closed && p.peer.resetOnClose:
		return 0, opError("write", p.addr, os.NewSyscallError("write", syscall.EPIPE))
	}
	p.peer.changed.Broadcast()
	return p.peer.received.Write(b)
}

// update applies a change to an open pipe and wakes the readers of both ends.
func (p *pipe) update(change func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return opError("set", p.addr, net.ErrClosed)
	}
	change()
	p.changed.Broadcast()
	p.peer.changed.Broadcast()
	return nil
}

func (p *pipe) Close() error {
	return p.update(func() {
		p.closed, p.peer.readErr = true, io.EOF
		if p.resetOnClose {
			p.peer.readErr = opError("read", p.addr, os.NewSyscallError("read", syscall.ECONNRESET))
		}
	})
}

func (p *pipe) CloseWrite() error { return p.update(func() { p.peer.readErr = io.EOF }) }

func (p *pipe) SetLinger(seconds int) error {
	return p.update(func() { p.resetOnClose = seconds == 0 })
}

func (p *pipe) SetDeadline(t time.Time) error {
	return p.update(func() { p.readDeadline, p.writeDeadline = t, t })
}

func (p *pipe) SetReadDeadline(t time.Time) error  { return p.update(func() { p.readDeadline = t }) }
func (p *pipe) SetWriteDeadline(t time.Time) error { return p.update(func() { p.writeDeadline = t }) }
func (p *pipe) LocalAddr() net.Addr                { return p.addr }
func (p *pipe) RemoteAddr() net.Addr               { return p.addr }

// SyscallConn supports go-redis's health check, which peeks at an idle socket and
// discards it if the server has closed it.
func (p *pipe) SyscallConn() (syscall.RawConn, error) { return healthCheck{p}, nil }

type healthCheck struct{ pipe *pipe }

func (h healthCheck) Read(func(uintptr) bool) error {
	h.pipe.mu.Lock()
	defer h.pipe.mu.Unlock()
	return h.pipe.readErr
}

func (healthCheck) Write(func(uintptr) bool) error { return errors.ErrUnsupported }
func (healthCheck) Control(func(uintptr)) error    { return errors.ErrUnsupported }
