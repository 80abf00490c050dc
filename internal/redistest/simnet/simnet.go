// Package simnet is a network for tests in virtual time.
//
// The clock of a [testing/synctest] bubble does not advance while a goroutine waits
// on a socket. Inside a bubble, Listen and Dial therefore use in-memory connections
// that behave like TCP. Outside one they use TCP, so a fixture works in both.
package simnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"regexp"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// Virtual reports whether the caller runs in a synctest bubble, whose clock starts
// in the year 2000.
func Virtual() bool { return time.Now().Year() < 2020 }

var bubbleInStack = regexp.MustCompile(`synctest bubble \d+`)

// currentBubble identifies the caller's bubble. Only a stack trace's header shows that.
func currentBubble() string {
	header := make([]byte, 128)
	return string(bubbleInStack.Find(header[:runtime.Stack(header, false)]))
}

// Conn is the part of [net.TCPConn] that all connections of this package implement.
type Conn interface {
	net.Conn
	CloseWrite() error
	SetLinger(seconds int) error
}

// listeners maps addresses to the in-memory listeners of all bubbles.
var listeners sync.Map

// Listen listens on addr. In a bubble, reserve the address with package loopback.
func Listen(addr string) (net.Listener, error) {
	if !Virtual() {
		return net.Listen("tcp", addr)
	}
	l := &listener{addr: tcpAddr(addr), bubble: currentBubble(), conns: make(chan net.Conn), closed: make(chan struct{})}
	if _, taken := listeners.LoadOrStore(addr, l); taken {
		return nil, opError("listen", l.addr, syscall.EADDRINUSE)
	}
	return l, nil
}

// Dial connects to addr. It has the signature of a go-redis dialer.
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if !Virtual() {
		return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, addr)
	}
	if err := ctx.Err(); err != nil {
		return nil, opError("dial", tcpAddr(addr), err)
	}
	// go-redis may still dial after a test has closed its server and another test has got
	// that port. Using a channel of the other bubble would crash the process.
	if found, ok := listeners.Load(addr); ok && found.(*listener).bubble == currentBubble() {
		l := found.(*listener)
		client, server := newPipe(l.addr)
		select {
		case l.conns <- server:
			return client, nil
		case <-l.closed:
		}
	}
	return nil, opError("dial", tcpAddr(addr), os.NewSyscallError("connect", syscall.ECONNREFUSED))
}

type listener struct {
	addr   net.Addr
	bubble string
	conns  chan net.Conn
	closed chan struct{}
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, opError("accept", l.addr, net.ErrClosed)
	}
}

func (l *listener) Close() error {
	if listeners.CompareAndDelete(l.addr.String(), l) {
		close(l.closed)
	}
	return nil
}

func tcpAddr(addr string) net.Addr {
	parsed, _ := netip.ParseAddrPort(addr) // nothing listens on an invalid address
	return net.TCPAddrFromAddrPort(parsed)
}

func opError(op string, addr net.Addr, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: addr, Err: err}
}
