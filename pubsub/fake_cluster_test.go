package pubsub

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A fakeCluster simulates one or more servers in virtual time, without go-redis. Its
// connections block as a go-redis PubSub does: a hanging write or dial also blocks Close.
type fakeCluster struct {
	mu        sync.Mutex
	nodes     map[string]*fakeNode
	classic   *fakeNode         // if set, every channel is also subscribed here with SUBSCRIBE
	owner     map[string]string // channel -> node; empty: one node has all
	slotCache map[string]string // the client's possibly stale copy of owner
	forbidden map[string]bool
	latency   time.Duration
	confirmed map[string]int // confirmations that were read, by channel
	messages  map[string]int
}

// A fakeNode is one server and its current faults.
type fakeNode struct {
	name          string
	refuses       bool // dials are refused
	stalled       bool // replies are delayed until resume
	blocked       bool // writes hang as well
	dropsCommands bool // messages are delivered, but commands are lost
	conns         map[*fakeNodeConn]struct{}
	written       []int // how many channels each SUBSCRIBE had
}

func newFakeCluster(names ...string) *fakeCluster {
	f := &fakeCluster{
		nodes: map[string]*fakeNode{}, owner: map[string]string{}, slotCache: map[string]string{},
		forbidden: map[string]bool{}, confirmed: map[string]int{}, messages: map[string]int{},
		latency: 137 * time.Microsecond,
	}
	for _, name := range names {
		f.nodes[name] = &fakeNode{name: name, conns: map[*fakeNodeConn]struct{}{}}
	}
	return f
}

// manager returns a manager for these servers. It uses sharded channels if there are
// several.
func (f *fakeCluster) manager(config Config) *Manager {
	m := New(nil, config)
	m.findServer = func(_ context.Context, channel string, twin bool) (server, error) {
		f.mu.Lock()
		defer f.mu.Unlock()
		n := f.nodes[f.slotCache[channel]]
		if c := f.classic; c != nil && !twin {
			return server{name: c.name, needsTwin: true, open: func(context.Context) pubSubConn { return f.open(c) }}, nil
		}
		return server{name: n.name, sharded: len(f.nodes) > 1, open: func(context.Context) pubSubConn { return f.open(n) }}, nil
	}
	return m
}

func (f *fakeCluster) do(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// move assigns a channel to another node. The client's slot cache follows 50 ms later.
func (f *fakeCluster) move(channel, to string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for w := range f.nodes[f.owner[channel]].conns {
		if w.channels[channel] {
			delete(w.channels, channel)
			w.reply(&redis.Subscription{Kind: "sunsubscribe", Channel: channel})
		}
	}
	f.owner[channel] = to
	time.AfterFunc(50*time.Millisecond, func() { f.do(func() { f.slotCache[channel] = f.owner[channel] }) })
}

// publish sends a message to the current subscribers of channel.
func (f *fakeCluster) publish(channel string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.nodes {
		for w := range n.conns {
			if w.channels[channel] {
				w.reply(&redis.Message{Channel: channel, Payload: "0"})
			}
		}
	}
}

// kill closes the node's connections. fakeCluster.mu must be held.
func (n *fakeNode) kill() {
	for w := range n.conns {
		close(w.cut)
		delete(n.conns, w)
	}
}

// makeHalfOpen makes the node forget its connections without notifying the client.
// fakeCluster.mu must be held.
func (n *fakeNode) makeHalfOpen() {
	for w := range n.conns {
		w.halfOpen = true
		delete(n.conns, w)
	}
}

// resume ends a stall and executes the delayed commands. fakeCluster.mu must be held.
func (n *fakeNode) resume() {
	n.stalled, n.blocked = false, false
	for w := range n.conns {
		held := w.held
		w.held = nil
		for _, h := range held {
			h()
		}
	}
}

// A fakeNodeConn is one connection to a fakeNode.
type fakeNodeConn struct {
	*fakeCluster
	node     *fakeNode
	lock     chan struct{} // go-redis's mutex; a channel, so that virtual time can advance
	dialed   bool
	closed   chan struct{}
	cut      chan struct{} // closed when the server ends the connection
	frames   chan fakeFrame
	channels map[string]bool
	halfOpen bool // all traffic is lost without an error
	held     []func()
}

type fakeFrame struct {
	at    time.Time
	frame any
}

func (f *fakeCluster) open(n *fakeNode) *fakeNodeConn {
	return &fakeNodeConn{
		fakeCluster: f, node: n, lock: make(chan struct{}, 1), closed: make(chan struct{}), cut: make(chan struct{}),
		frames: make(chan fakeFrame, 1<<16), channels: map[string]bool{},
	}
}

// A refusal is an error reply.
type refusal string

func (r refusal) Error() string { return string(r) }
func (refusal) RedisError()     {}

const netTimeout = 5 * time.Second // of dials and writes

// reply sends a frame, or delays it while the node is stalled. fakeCluster.mu must be
// held.
func (w *fakeNodeConn) reply(frame any) {
	if w.halfOpen {
		return
	}
	if w.node.stalled {
		w.held = append(w.held, func() { w.reply(frame) })
		return
	}
	w.frames <- fakeFrame{time.Now().Add(w.latency), frame}
}

// command writes one command, and dials first if necessary.
func (w *fakeNodeConn) command(ctx context.Context, execute func()) error {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	if err := w.dial(ctx); err != nil {
		return err
	}
	w.mu.Lock()
	blocked := w.node.blocked
	w.mu.Unlock()
	if blocked {
		select {
		case <-time.After(netTimeout):
			return errors.New("write timeout")
		case <-w.cut:
		}
	}
	select {
	case <-w.cut:
		return io.ErrClosedPipe
	default:
	}
	w.do(func() {
		switch {
		case w.node.stalled:
			w.held = append(w.held, execute)
		case !w.node.dropsCommands && !w.halfOpen:
			execute()
		}
	})
	return nil
}

func (w *fakeNodeConn) dial(ctx context.Context) error {
	select {
	case <-w.closed:
		return redis.ErrClosed
	default:
	}
	if w.dialed {
		return nil
	}
	w.mu.Lock()
	refuses, hangs := w.node.refuses, w.node.stalled || w.node.blocked
	w.mu.Unlock()
	if refuses {
		return errors.New("connection refused")
	}
	if hangs {
		select {
		case <-time.After(netTimeout):
			return errors.New("dial timeout")
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	w.dialed = true
	w.do(func() { w.node.conns[w] = struct{}{} })
	return nil
}

func (w *fakeNodeConn) Subscribe(ctx context.Context, channels ...string) error {
	return w.command(ctx, func() { w.subscribe("subscribe", channels) })
}

func (w *fakeNodeConn) SSubscribe(ctx context.Context, channels ...string) error {
	return w.command(ctx, func() { w.subscribe("ssubscribe", channels) })
}

func (w *fakeNodeConn) subscribe(kind string, channels []string) {
	w.node.written = append(w.node.written, len(channels))
	for _, c := range channels {
		if kind == "ssubscribe" && w.owner[c] != w.node.name {
			w.reply(refusal("MOVED 1 " + w.owner[c]))
			return
		}
		if w.forbidden[c] {
			w.reply(refusal("NOPERM this user has no permissions to access one of the channels"))
			return
		}
	}
	for _, c := range channels {
		w.channels[c] = true
		w.reply(&redis.Subscription{Kind: kind, Channel: c})
	}
}

func (w *fakeNodeConn) Unsubscribe(ctx context.Context, channels ...string) error {
	return w.command(ctx, func() { w.unsubscribe("unsubscribe", channels) })
}

func (w *fakeNodeConn) SUnsubscribe(ctx context.Context, channels ...string) error {
	return w.command(ctx, func() { w.unsubscribe("sunsubscribe", channels) })
}

func (w *fakeNodeConn) unsubscribe(kind string, channels []string) {
	for _, c := range channels {
		if kind == "sunsubscribe" && w.owner[c] != w.node.name {
			w.reply(refusal("MOVED 1 " + w.owner[c]))
			return
		}
		delete(w.channels, c)
		w.reply(&redis.Subscription{Kind: kind, Channel: c})
	}
}

func (w *fakeNodeConn) Ping(ctx context.Context, _ ...string) error {
	return w.command(ctx, func() { w.reply(&redis.Pong{}) })
}

func (w *fakeNodeConn) ReceiveTimeout(_ context.Context, timeout time.Duration) (any, error) {
	select {
	case f := <-w.frames:
		time.Sleep(time.Until(f.at)) // the network latency, in virtual time
		return w.read(f.frame)
	case <-w.cut:
		return nil, io.EOF
	case <-w.closed:
		return nil, redis.ErrClosed
	case <-time.After(timeout):
		return nil, errors.New("read timeout")
	}
}

func (w *fakeNodeConn) read(frame any) (any, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch f := frame.(type) {
	case error:
		return nil, f
	case *redis.Message:
		w.messages[f.Channel]++
	case *redis.Subscription:
		if f.Kind == "subscribe" || f.Kind == "ssubscribe" {
			w.confirmed[f.Channel]++
		}
	}
	return frame, nil
}

func (w *fakeNodeConn) Close() error {
	w.lock <- struct{}{}
	defer func() { <-w.lock }()
	close(w.closed)
	w.do(func() { delete(w.node.conns, w) })
	return nil
}
