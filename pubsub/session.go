package pubsub

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// maxChannelsPerCommand limits the number of channels in one SUBSCRIBE or UNSUBSCRIBE.
const maxChannelsPerCommand = 500

// A session is one connection to one server. It lasts until the first connection failure
// or, unless server.keepIdle is set, until it has no topics; see also markRefused. It is
// guarded by Manager.mu.
type session struct {
	manager    *Manager
	server     server
	conn       pubSubConn      // opened by the writer, before it starts the reader
	ctx        context.Context // canceled by end
	cancel     context.CancelFunc
	writerWake chan struct{} // capacity 1; signals that the writer has work
	opened     time.Time
	unusable   atomic.Bool // conn must not be closed; see receive

	topics    map[*topic]struct{}
	queued    []command     // not yet taken by the writer
	expected  []expectation // taken by the writer and awaiting replies, oldest first
	lastReply time.Time     // start of the current wait for an expected reply
	lastFrame time.Time
	pinged    bool // a PING has been queued since the last frame
	connected bool // a frame has arrived
	accepted  bool // the server has confirmed a subscription
	ended     bool
}

type commandKind uint8

const (
	subscribe commandKind = iota
	unsubscribe
	ping
)

// A command is a request that is queued for the writer.
type command struct {
	kind  commandKind
	topic *topic // nil for ping
}

// An expectation is one Redis command, with the topics whose replies are outstanding, in
// reply order.
type expectation struct {
	kind   commandKind
	topics []*topic
}

// openSession creates a session and starts its writer and monitor. m.mu must be held.
func (m *Manager) openSession(server server) *session {
	now := time.Now()
	s := &session{
		manager: m, server: server,
		writerWake: make(chan struct{}, 1),
		topics:     map[*topic]struct{}{},
		opened:     now, lastFrame: now,
	}
	s.ctx, s.cancel = context.WithCancel(m.ctx)
	m.sessions[server.name] = s
	m.wg.Add(2)
	go s.writeLoop() // stopped by end
	go s.monitor()   // stopped by end
	return s
}

// add assigns t to the session and queues its subscribe command. Manager.mu must be held.
func (s *session) add(t *topic) {
	t.session = s
	s.topics[t] = struct{}{}
	s.enqueue(command{subscribe, t})
}

// drop removes t from the session and queues its unsubscribe command. If no topics
// remain, it normally ends the session instead. Manager.mu must be held.
func (s *session) drop(t *topic) {
	s.manager.setConfirmed(t, false)
	delete(s.topics, t)
	t.session = nil
	if len(s.topics) == 0 && !s.server.keepIdle {
		s.end(nil)
		return
	}
	s.enqueue(command{unsubscribe, t})
}

// enqueue queues c for the writer. Manager.mu must be held.
func (s *session) enqueue(c command) {
	s.queued = append(s.queued, c)
	select {
	case s.writerWake <- struct{}{}:
	default:
	}
}

// monitor runs the session's health checks. It does no network I/O, so a stalled
// connection cannot keep it from ending the session.
func (s *session) monitor() {
	defer s.manager.wg.Done()
	timer := time.NewTimer(s.checkHealth())
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			timer.Reset(s.checkHealth())
		case <-s.ctx.Done():
			return
		}
	}
}

// checkHealth queues a PING if no frame has arrived for a third of Config.Silence. It
// ends the session if no frame has arrived, or no outstanding command has received a
// reply, for all of Config.Silence. It returns the delay until the next check.
func (s *session) checkHealth() time.Duration {
	m := s.manager
	m.mu.Lock()
	defer m.unlock()
	sinceLastFrame := time.Since(s.lastFrame)
	switch {
	case s.ended:
	case len(s.expected) > 0 && time.Since(s.lastReply) >= m.config.Silence:
		// This needs its own timeout because messages may keep arriving. They update
		// lastFrame, so no PING would be sent, and the requested channels would stay
		// unconfirmed forever.
		s.end(fmt.Errorf("no reply to a command for %v", time.Since(s.lastReply).Round(time.Millisecond)))
	case sinceLastFrame >= m.config.Silence:
		s.end(fmt.Errorf("no reply from the server for %v", sinceLastFrame.Round(time.Millisecond)))
	case sinceLastFrame >= m.config.Silence/3 && !s.pinged:
		s.pinged = true
		s.enqueue(command{kind: ping})
	}
	return max(min(m.config.Silence/6, m.config.Silence-sinceLastFrame), time.Millisecond)
}

// end ends the session and returns its topics to the router. The reason is the failure,
// or nil if the session is no longer needed. Manager.mu must be held.
func (s *session) end(reason error) {
	if s.ended {
		return
	}
	m := s.manager
	s.ended = true
	s.cancel()
	delete(m.sessions, s.server.name)
	if reason != nil && !m.closed && len(s.topics) > 0 {
		if m.recordFailure(s.server.name, s.lastFrame.Sub(s.opened)) {
			m.warn("pub/sub connection lost; reconnecting", reason)
		}
		m.reloadSlots()
	}
	for t := range s.topics {
		m.setConfirmed(t, false)
		t.session = nil
		if isPermanentRefusal(reason) {
			m.recordRefusal(t, reason)
		}
		m.routeNow(t)
	}
}

func (s *session) lockAndEnd(reason error) {
	s.manager.mu.Lock()
	defer s.manager.unlock()
	s.end(reason)
}

// writeLoop is the writer goroutine. Its first command dials the connection, and it
// starts the reader once that command is written. All later calls use noDialCtx, so
// go-redis cannot replace a lost connection with a new one whose confirmations the
// session would not expect.
//
// The writer also closes the connection. While go-redis dials or writes, it holds a
// mutex, so no other goroutine could close the connection sooner. A goroutine that waited
// for that mutex would also stop the clock of a synctest bubble.
func (s *session) writeLoop() {
	m := s.manager
	defer m.wg.Done()
	defer s.closeConn()
	ctx := s.ctx
	for {
		for _, e := range s.takeBatches() {
			if s.ctx.Err() != nil {
				return
			}
			if err := s.send(ctx, e); err != nil {
				s.lockAndEnd(err)
				return
			}
			if ctx == s.ctx {
				ctx = m.noDialCtx
				m.wg.Add(1)
				go s.readLoop() // stopped by end, after which the writer closes conn
			}
		}
		select {
		case <-s.writerWake:
		case <-s.ctx.Done():
			return
		}
	}
}

// takeBatches empties the queue and merges consecutive commands where possible. It adds
// them to s.expected before they are written, because a reply may arrive before the write
// returns.
func (s *session) takeBatches() (commands []expectation) {
	s.manager.mu.Lock()
	defer s.manager.unlock()
	if s.ended {
		return nil
	}
	for _, c := range s.queued {
		if c.kind == subscribe && c.topic.session != s {
			continue // dropped in the meantime
		}
		last := len(commands) - 1
		if last >= 0 && s.canBatch(c, commands[last]) {
			commands[last].topics = append(commands[last].topics, c.topic)
			continue
		}
		e := expectation{kind: c.kind}
		if c.topic != nil {
			e.topics = []*topic{c.topic}
		}
		commands = append(commands, e)
	}
	s.queued = nil
	if len(s.expected) == 0 {
		s.lastReply = time.Now()
	}
	s.expected = append(s.expected, commands...)
	return commands
}

// canBatch reports whether c can be merged into the preceding command e. Sharded channels
// are never merged, because all channels of one command would have to be in the same
// slot.
func (s *session) canBatch(c command, e expectation) bool {
	return c.kind != ping && c.kind == e.kind && len(e.topics) < maxChannelsPerCommand &&
		!s.server.sharded && !c.topic.unbatched && !e.topics[0].unbatched
}

// send writes one command. The first one opens the connection, which runs the dialer and
// the hooks of the Redis client. A panic there counts as a connection failure.
func (s *session) send(ctx context.Context, e expectation) (err error) {
	defer script.Recover(&err)
	if s.conn == nil {
		s.conn = s.server.open(s.manager.ctx)
	}
	channels := make([]string, len(e.topics))
	for i, t := range e.topics {
		channels[i] = t.channel
	}
	switch {
	case e.kind == ping:
		return s.conn.Ping(ctx)
	case e.kind == subscribe && s.server.sharded:
		return s.conn.SSubscribe(ctx, channels...)
	case e.kind == subscribe:
		return s.conn.Subscribe(ctx, channels...)
	case s.server.sharded:
		return s.conn.SUnsubscribe(ctx, channels...)
	default:
		return s.conn.Unsubscribe(ctx, channels...)
	}
}

func (s *session) closeConn() (err error) {
	defer script.Recover(&err)
	if s.conn == nil || s.unusable.Load() {
		return nil
	}
	return s.conn.Close()
}

// receive reads one frame. A panic in user code counts as a connection failure.
//
// After a failed read, go-redis closes the socket and calls the dialer, even with
// noDialCtx. If the dialer panics, go-redis keeps its mutex, so Close would block forever.
func (s *session) receive() (frame any, err error) {
	defer script.Recover(&err)
	returned := false
	defer func() { s.unusable.Store(!returned) }()
	frame, err = script.ReceiveFrame(func() (any, error) {
		return s.conn.ReceiveTimeout(s.manager.noDialCtx, 2*s.manager.config.Silence)
	})
	returned = true
	return frame, err
}

// readLoop is the reader goroutine. It processes frames until the session ends. Any error
// other than the reply to a single command ends the session.
func (s *session) readLoop() {
	m := s.manager
	defer m.wg.Done()
	for {
		frame, err := s.receive()
		m.mu.Lock()
		if !s.ended {
			err = s.handleFrame(frame, err)
		}
		if err != nil {
			s.end(err)
		}
		ended := s.ended
		m.unlock()
		if ended {
			return
		}
	}
}
