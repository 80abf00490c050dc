package faultproxy

import (
	"bufio"
	"context"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest/resp"
	"github.com/holdfast-go/holdfast/internal/redistest/simnet"
)

// A conn is a client's connection and the matching connection to the server.
type conn struct {
	proxy          *Proxy
	number         int
	client, server simnet.Conn
	clientGone     chan struct{} // closed when the client has closed its side
	done           chan struct{} // closed when both sockets are closed
	closeOnce      sync.Once

	// The proxy's mutex guards these fields.
	dropsRequests bool           // a request was lost: no later one reaches the server
	dropsReplies  bool           // a reply was lost: no later one reaches the client
	subscribed    bool           // the client has sent a SUBSCRIBE command
	replica       bool           // the client has sent SYNC or PSYNC
	raw           bool           // replies are no longer parsed
	pending       []pendingReply // expected replies, in order
}

// A pendingReply is the expected reply to a forwarded command.
type pendingReply struct {
	command  Command
	decision Decision
	parts    int    // remaining frames: SUBSCRIBE has one reply per channel
	kind     string // the push kind of those frames, such as "subscribe", or empty
}

// serve forwards one connection until it ends.
func (p *Proxy) serve(client simnet.Conn) {
	p.mu.Lock()
	addr := p.upstream
	p.mu.Unlock()
	upstream, err := simnet.Dial(context.Background(), "tcp", addr)
	if err != nil {
		_ = client.SetLinger(0)
		_ = client.Close()
		return
	}
	c := &conn{
		proxy: p, client: client, server: upstream.(simnet.Conn),
		clientGone: make(chan struct{}), done: make(chan struct{}),
	}
	p.mu.Lock()
	p.accepted++
	c.number = p.accepted
	c.applyBlackHoleLocked()
	p.conns[c.number] = c
	stale := p.closed || p.upstream != addr
	p.mu.Unlock()
	if stale { // Close or Redirect has not seen this one
		c.reset()
	}
	p.tasks.Go(c.forwardReplies) // returns when either side closes; reset closes both
	c.forwardRequests()
}

// reset closes both sockets, so that the client sees ECONNRESET instead of EOF.
func (c *conn) reset() {
	_ = c.client.SetLinger(0)
	c.close()
}

func (c *conn) close() {
	c.closeOnce.Do(func() {
		_ = c.client.Close()
		_ = c.server.Close()
		close(c.done)
		c.proxy.mu.Lock()
		delete(c.proxy.conns, c.number)
		c.proxy.mu.Unlock()
	})
}

// forwardRequests forwards the client's commands. When the client disconnects, the server
// sees EOF after the last forwarded command, which it still executes. forwardReplies
// returns once the server has closed its side too.
func (c *conn) forwardRequests() {
	defer c.server.CloseWrite()
	defer close(c.clientGone)
	r := bufio.NewReader(c.client)
	for {
		words, raw, err := resp.ReadCommand(r)
		if err != nil {
			return
		}
		if len(words) > 0 && !c.admit(words) {
			continue
		}
		if _, err := c.server.Write(raw); err != nil {
			// The server is gone. The client must not see that in a black hole.
			_, _ = io.Copy(io.Discard, r)
			return
		}
	}
}

// admit applies the decision about a command, and reports whether to forward it.
func (c *conn) admit(words []string) bool {
	command, decision, ok := c.decide(words)
	if !ok {
		return false
	}
	switch decision.action {
	case dropRequest:
		c.proxy.record(command, decision)
		c.startDropping(true, false)
		return false
	case resetBefore:
		c.proxy.record(command, decision)
		c.reset()
		return false
	case gateRequest:
		c.proxy.record(command, decision)
		if !c.wait(decision.gate) {
			return false
		}
		decision = Pass
	}
	return c.expect(command, decision)
}

// decide counts a command and returns the decision about it. If the connection drops
// requests, the command is not counted and ok is false.
func (c *conn) decide(words []string) (command Command, d Decision, ok bool) {
	p := c.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	name := strings.ToUpper(words[0])
	switch name {
	case "SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE":
		c.subscribed = true
	case "SYNC", "PSYNC":
		c.replica = true
	}
	if c.applyBlackHoleLocked(); c.dropsRequests {
		return command, d, false
	}
	p.seen[name]++
	command = Command{Name: name, Args: words[1:], Conn: c.number, N: p.seen[name], Duplicate: p.recent.add(words)}
	return command, p.rules.decisionFor(command), true
}

// expect records that a reply is pending, and reports whether to forward the command. It
// must be called before the command is sent.
func (c *conn) expect(command Command, d Decision) bool {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	if c.applyBlackHoleLocked(); c.dropsRequests { // a black hole may have begun while gated
		return false
	}
	if c.raw {
		return true
	}
	due := pendingReply{command: command, decision: d, parts: 1}
	switch command.Name {
	case "SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE":
		due.kind, due.parts = strings.ToLower(command.Name), max(1, len(command.Args))
	}
	c.pending = append(c.pending, due)
	return true
}

// applyBlackHoleLocked is called before data is forwarded. If a black hole covers the
// connection, that data and all later data in both directions is dropped.
func (c *conn) applyBlackHoleLocked() {
	if p := c.proxy; p.blackHole || (p.blackHolePubSub && c.subscribed) || (p.blackHoleReplication && c.replica) {
		c.dropsRequests, c.dropsReplies = true, true
	}
}

// isDroppingReplies reports whether the server's output is now dropped.
func (c *conn) isDroppingReplies() bool {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	c.applyBlackHoleLocked()
	return c.dropsReplies
}

// startDropping drops all further data in the given directions.
func (c *conn) startDropping(requests, replies bool) {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	c.dropsRequests, c.dropsReplies = c.dropsRequests || requests, c.dropsReplies || replies
}

// wait returns true when the gate opens, or false if the connection closes first.
func (c *conn) wait(gate <-chan struct{}) bool {
	select {
	case <-gate:
		return true
	case <-c.done:
		return false
	}
}

// forwardReplies forwards the server's output until the server closes the connection.
func (c *conn) forwardReplies() {
	defer c.close()
	r := bufio.NewReader(c.server)
	for {
		frame, err := c.read(r)
		if err != nil {
			break
		}
		if c.deliver(frame) && !c.isDroppingReplies() {
			// An error means that the client has gone. Keep reading, so that the server
			// can finish the commands that the client has sent.
			_, _ = c.client.Write(c.proxy.maybeCorrupt(frame))
		}
	}
	if c.isDroppingReplies() { // the client must not see the server's EOF either
		select {
		case <-c.clientGone:
		case <-c.done:
		}
	}
}

// read reads one reply or, once replies are no longer parsed, all available bytes.
func (c *conn) read(r *bufio.Reader) ([]byte, error) {
	c.proxy.mu.Lock()
	raw := c.raw
	c.proxy.mu.Unlock()
	if !raw {
		return resp.ReadReply(r)
	}
	if _, err := r.Peek(1); err != nil {
		return nil, err
	}
	frame := make([]byte, r.Buffered())
	_, err := io.ReadFull(r, frame)
	return frame, err
}

// deliver applies the decision about a reply, and reports whether to forward it.
func (c *conn) deliver(frame []byte) bool {
	due, ok := c.matchReply(frame)
	if !ok || due.decision == Pass {
		return true
	}
	c.proxy.record(due.command, due.decision)
	switch due.decision.action {
	case dropReply:
		c.startDropping(false, true)
		return false
	case resetAfter:
		c.reset()
		return false
	case gateReply:
		return c.wait(due.decision.gate)
	case delayReply:
		timer := time.NewTimer(due.decision.delay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-c.done:
		}
	}
	return true
}

// matchReply returns the pending reply that a frame belongs to. There is none for a
// pub/sub message, for an error that the server sends before any command, or for the
// empty keepalive lines that a master sends to a replica.
func (c *conn) matchReply(frame []byte) (pendingReply, bool) {
	p := c.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.raw || len(c.pending) == 0 || frame[0] == '\n' {
		return pendingReply{}, false
	}
	due := &c.pending[0]
	kind, push := resp.PushKind(frame, c.subscribed)
	if push && (kind == "" || kind != due.kind) {
		return pendingReply{}, false
	}
	matched := *due
	if due.parts--; due.parts == 0 || !push { // one error is the reply for all channels
		c.pending = c.pending[1:]
	} else {
		due.decision = Pass // the fault takes effect at the first channel
	}
	switch matched.command.Name {
	case "MONITOR", "SYNC", "PSYNC":
		c.raw = true
	}
	return matched, true
}
