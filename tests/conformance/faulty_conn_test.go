package conformance

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"time"
)

// A fault is drawn from 0 to 99 for each write.
type fault int

const (
	dropRequests fault = iota
	dropReplies
	closeOnReply
	closeOnRequest
	delayReply // has two values, so it is twice as likely as the others
	_
	noFault // and all higher values
)

// A faultyConn relays a connection, and applies a fault to some of the client's writes.
// It buffers replies as a socket does, because miniredis holds a mutex while it writes,
// and must not block on a client that is not reading.
type faultyConn struct {
	simulation *simulation
	client     net.Conn // the other end of the client's pipe
	server     net.Conn

	mu              sync.Mutex
	changed         *sync.Cond
	delay           time.Duration // of the next reply
	droppingReplies bool          // all further replies are lost
	closingOnReply  bool          // the next reply is lost, and the connection closed
	closed          bool
	replies         [][]byte // not yet delivered
}

// injectFaults returns a connection to server on which decide selects the fault of each
// write.
func (s *simulation) injectFaults(server net.Conn, decide func() (f fault, delayMillis int)) net.Conn {
	outer, inner := net.Pipe()
	l := &faultyConn{simulation: s, client: inner, server: server}
	l.changed = sync.NewCond(&l.mu)
	go l.forwardRequests(decide) // all three goroutines end when either side closes
	go l.readReplies()
	go l.deliverReplies()
	return outer
}

func (l *faultyConn) close() {
	_ = l.client.Close()
	_ = l.server.Close()
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.changed.Broadcast()
}

// forwardRequests passes the client's writes to the server, and starts the faults.
func (l *faultyConn) forwardRequests(decide func() (f fault, delayMillis int)) {
	defer l.close()
	droppingRequests := false // all further requests are lost
	for buf := make([]byte, 1<<16); ; {
		n, err := l.client.Read(buf)
		if err != nil {
			return
		}
		f, delayMillis := noFault, 0
		if !bytes.Contains(buf[:n], []byte("hello")) {
			// The handshake is exempt: go-redis holds a mutex while it waits for the
			// reply, which would stop virtual time.
			f, delayMillis = decide()
		}
		if f < noFault {
			l.simulation.mu.Lock()
			l.simulation.faults++
			l.simulation.mu.Unlock()
		}
		l.mu.Lock()
		switch f {
		case dropRequests:
			droppingRequests = true
		case dropReplies:
			l.droppingReplies = true
		case closeOnReply:
			l.closingOnReply = true
		case delayReply, delayReply + 1:
			l.delay = time.Duration(delayMillis)*time.Millisecond + 23*time.Nanosecond
		}
		l.mu.Unlock()
		if f == closeOnRequest {
			return
		}
		if droppingRequests {
			continue
		}
		if _, err := l.server.Write(buf[:n]); err != nil {
			return
		}
	}
}

// readReplies buffers or drops the server's replies.
func (l *faultyConn) readReplies() {
	defer l.close()
	for buf := make([]byte, 1<<16); ; {
		n, err := l.server.Read(buf)
		if err != nil {
			return
		}
		l.mu.Lock()
		closingOnReply := l.closingOnReply
		if !l.droppingReplies && !closingOnReply {
			l.replies = append(l.replies, slices.Clone(buf[:n]))
		}
		l.mu.Unlock()
		if closingOnReply {
			return
		}
		l.changed.Signal()
	}
}

// deliverReplies passes the buffered replies to the client.
func (l *faultyConn) deliverReplies() {
	for {
		l.mu.Lock()
		for len(l.replies) == 0 && !l.closed {
			l.changed.Wait()
		}
		if len(l.replies) == 0 {
			l.mu.Unlock()
			return
		}
		next, delay := l.replies[0], l.delay
		l.replies, l.delay = l.replies[1:], 0
		l.mu.Unlock()
		time.Sleep(delay)
		if _, err := l.client.Write(next); err != nil {
			l.close()
		}
	}
}
