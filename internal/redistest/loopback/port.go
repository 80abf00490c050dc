// Package loopback reserves TCP ports on 127.0.0.1 for servers that are stopped and
// restarted.
//
// A port that was merely found free can be taken before its server listens, or while the
// server is down. Outgoing connections get their ports from the same range, so a client
// that dials a dead server can even connect to itself.
//
// A Port is a socket that is bound but never listens. Linux does not assign a bound port
// automatically, but lets another socket with SO_REUSEADDR listen on it, as Go listeners
// and redis-server do. Until then, dials are refused. Other systems cannot share a bound
// port, so there a Port is only a number that was free.
package loopback

import (
	"fmt"
	"net"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// BusOffset is the distance from a Redis node's port to its cluster bus.
const BusOffset = 10000

// A Port is reserved from Hold until Close.
type Port struct {
	Number  int
	sockets []int
}

// Hold reserves a free port of 127.0.0.1.
func Hold() (*Port, error) {
	fd, number, err := bind(0, true)
	if err != nil {
		return nil, err
	}
	port := &Port{Number: number}
	port.keep(fd)
	return port, nil
}

// HoldWithBus reserves a free port whose cluster bus port, 10000 higher, is free
// too and at most 65535.
func HoldWithBus() (*Port, error) {
	var last error
	for range 100 {
		port, err := Hold()
		if err != nil {
			return nil, err
		}
		if last = port.holdBus(); last == nil {
			return port, nil
		}
		port.Close()
	}
	return nil, fmt.Errorf("loopback: no port with a free bus port: %w", last)
}

func (p *Port) holdBus() error {
	if p.Number+BusOffset > 65535 {
		return fmt.Errorf("no bus port above %d", p.Number)
	}
	fd, _, err := bind(p.Number+BusOffset, false)
	if err != nil {
		return err
	}
	p.keep(fd)
	return nil
}

func (p *Port) keep(fd int) {
	if runtime.GOOS != "linux" {
		_ = syscall.Close(fd)
		return
	}
	p.sockets = append(p.sockets, fd)
}

// Addr returns the address as host:port.
func (p *Port) Addr() string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(p.Number)) }

// Close releases the port. A server that listens on it is not affected.
//
// In virtual time the port stays reserved for another minute: a closed go-redis pool
// may still dial it, and reaching another bubble's listener would crash the process.
func (p *Port) Close() {
	sockets := p.sockets
	p.sockets = nil
	release := func() {
		for _, fd := range sockets {
			_ = syscall.Close(fd)
		}
	}
	if simnet.Virtual() {
		time.AfterFunc(time.Minute, release)
		return
	}
	release()
}

// bind returns a socket bound to the port, or to any free port if port is 0. To bind a
// specific port, pass false for reuse, which sets SO_REUSEADDR only after binding.
// Otherwise the kernel would share a port that is already reserved.
func bind(port int, reuse bool) (_, number int, err error) {
	syscall.ForkLock.RLock() // macOS has no SOCK_CLOEXEC
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return 0, 0, fmt.Errorf("loopback: socket: %w", err)
	}
	defer func() {
		if err != nil {
			_ = syscall.Close(fd)
		}
	}()
	if reuse {
		if err = setReuse(fd); err != nil {
			return 0, 0, err
		}
	}
	if err = syscall.Bind(fd, &syscall.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return 0, 0, fmt.Errorf("loopback: bind port %d: %w", port, err)
	}
	if err = setReuse(fd); err != nil {
		return 0, 0, err
	}
	name, err := syscall.Getsockname(fd)
	if err != nil {
		return 0, 0, fmt.Errorf("loopback: getsockname: %w", err)
	}
	return fd, name.(*syscall.SockaddrInet4).Port, nil
}

func setReuse(fd int) error {
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return fmt.Errorf("loopback: SO_REUSEADDR: %w", err)
	}
	return nil
}
