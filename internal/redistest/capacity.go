package redistest

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest/resp"
)

// A Processor gives a server a finite capacity in virtual time. It runs one pipeline at a
// time, in the order of arrival, and charges a service time for each command, including
// those inside scripts. Replies and messages are delivered when that time has passed.
type Processor struct {
	serviceTime atomic.Int64 // in nanoseconds
	commands    atomic.Int64

	// turn guards the fields below. Waiting for a mutex would stop virtual time.
	turn    chan struct{}
	conn    net.Conn
	replies *bufio.Reader
	total   work // since the server started
}

// work counts what a server has done.
type work struct{ commands, socketWrites int64 }

// LimitCapacity gives the server a Processor until its next restart. Its service time is
// initially zero. The server must be idle, and must allow INFO without a password.
func (s *Server) LimitCapacity() (*Processor, error) {
	conn, err := net.Dial("tcp", s.Addr())
	if err != nil {
		return nil, fmt.Errorf("redistest: limit the capacity: %w", err)
	}
	p := &Processor{turn: make(chan struct{}, 1), conn: conn, replies: bufio.NewReader(conn)}
	p.newWork()
	s.currentBridge().processor.Store(p)
	return p, nil
}

// SetServiceTime sets how long each command occupies the server.
func (p *Processor) SetServiceTime(d time.Duration) { p.serviceTime.Store(int64(d)) }

// Commands returns how many commands the Processor has run.
func (p *Processor) Commands() int64 { return p.commands.Load() }

// run is bridge.run with a finite capacity.
func (p *Processor) run(b *bridge, c *bridgeConn, commands pipeline) {
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	if !b.awaitRunning() {
		return
	}
	b.clock.follow()
	var done work
	c.exchange(commands, func() {
		done = p.newWork()
		p.commands.Add(done.commands)
		time.Sleep(time.Duration(done.commands * p.serviceTime.Load()))
	})
	if done.socketWrites == 1 { // the replies, and no message
		return
	}
	// The server has written all messages before it read the INFO command.
	for _, subscriber := range b.subscribers() {
		if subscriber.hasOutput() {
			subscriber.exchange(pipeline{}, nil)
		}
	}
}

// newWork returns what the server has done since the last call, apart from replying to that.
// It is zero if the server is down.
func (p *Processor) newWork() work {
	_, _ = p.conn.Write([]byte("INFO stats\r\n")) // on failure, the read fails too
	info, _ := resp.ReadReply(p.replies)
	increase := func(name string, total *int64) int64 {
		previous := *total
		_, value, _ := bytes.Cut(info, []byte("\n"+name+":"))
		value, _, _ = bytes.Cut(value, []byte("\r"))
		*total, _ = strconv.ParseInt(string(value), 10, 64)
		return max(*total-previous-1, 0)
	}
	return work{
		commands:     increase("total_commands_processed", &p.total.commands),
		socketWrites: increase("total_writes_processed", &p.total.socketWrites),
	}
}

// hasOutput reports whether the server has written to the connection or closed it. With
// many subscribers, that is much quicker than an exchange with each.
func (c *bridgeConn) hasOutput() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	socket, err := c.server.(*net.TCPConn).SyscallConn()
	if err != nil || c.replies.Buffered() > 0 {
		return true
	}
	_ = socket.Control(func(fd uintptr) {
		_, _, err = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	})
	return err != syscall.EAGAIN
}
