package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
)

// wirePeer is the upper bound for any library: it sends two empty scripts per pair over a
// plain TCP connection.
var wirePeer = peer{name: "the wire", upperBound: true, pairs: wirePairs}

// wirePairs uses one connection. A single caller reads its own replies, and several
// callers pipeline their commands, which is the faster way in each case.
func wirePairs(ctx context.Context, b *bench, callers int) (_ float64, err error) {
	w, err := openWire(ctx, b.redis.Addr())
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, w.conn.Close()) }()
	work := make([]operation, callers)
	for i := range work {
		command := fmt.Appendf(nil, "*4\r\n$4\r\nEVAL\r\n$8\r\nreturn 1\r\n$1\r\n1\r\n$%d\r\npairs:%d\r\n", len(fmt.Sprint("pairs:", i)), i)
		send := w.pipelined()
		if callers == 1 {
			send = w.roundTrip
		}
		work[i] = func(context.Context) error { return errors.Join(send(command), send(command)) }
	}
	if callers > 1 {
		go w.readReplies() // returns when the connection is closed
	}
	result := b.drive(ctx, work)
	return result.perSecond(), result.problem()
}

type wire struct {
	conn    net.Conn
	replies *bufio.Reader

	mu      sync.Mutex
	out     []byte       // commands that are not yet written
	writing bool         // a caller is writing, and continues until out is empty
	waiting []chan error // the callers, in the order of their commands
}

func openWire(ctx context.Context, addr string) (*wire, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return &wire{conn: conn, replies: bufio.NewReader(conn)}, nil
}

func (w *wire) read() error {
	line, err := w.replies.ReadSlice('\n')
	if err == nil && string(line) != ":1\r\n" {
		err = fmt.Errorf("unexpected reply %q", line)
	}
	return err
}

// roundTrip sends a command and reads its reply.
func (w *wire) roundTrip(command []byte) error {
	if _, err := w.conn.Write(command); err != nil {
		return err
	}
	return w.read()
}

// pipelined returns the send function for one of several callers. A caller that finds no
// write in progress writes the pending commands of all callers.
func (w *wire) pipelined() func(command []byte) error {
	reply := make(chan error, 1)
	return func(command []byte) error {
		w.mu.Lock()
		w.out = append(w.out, command...)
		w.waiting = append(w.waiting, reply)
		for first := !w.writing; first && len(w.out) > 0; {
			out := w.out
			w.out, w.writing = nil, true
			w.mu.Unlock()
			_, _ = w.conn.Write(out) // after an error, readReplies fails too
			w.mu.Lock()
			w.writing = false
		}
		w.mu.Unlock()
		return <-reply
	}
}

// readReplies passes each reply to its caller, until the connection is closed.
func (w *wire) readReplies() {
	for {
		err := w.read()
		w.mu.Lock()
		callers := w.waiting
		if err == nil {
			callers = w.waiting[:1]
		}
		w.waiting = w.waiting[len(callers):]
		w.mu.Unlock()
		for _, reply := range callers {
			reply <- err
		}
		if err != nil {
			return
		}
	}
}
