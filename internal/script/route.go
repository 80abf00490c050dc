package script

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

// A processor sends commands: a Redis client, or one connection of it.
type processor interface {
	Process(ctx context.Context, cmd redis.Cmder) error
	Pipeline() redis.Pipeliner
}

// A link is a connection that was asked a question, and what it said.
type link struct {
	processor
	close func() // does nothing if there is an error
	err   error  // it is dead
}

func noLink(err error) link { return link{close: func() {}, err: err} }

// blink is how long one connection is waited for before the next one is asked beside it.
const blink = 50 * time.Millisecond

// alive finds a connection that works: the server has just answered a question on it, whatever it said. Of those that
// were idle for long some may be dead, without anybody having been told: a server, a balancer or a firewall has
// forgotten them. They are passed over, until one is dialled anew. The link must be closed once it is not needed any more.
// It gives up when nobody wants it any more.
func (s *Sender) alive(key string, wanted func() bool) link {
	left := int(s.rdb.PoolStats().IdleConns) + 1
	links := make(chan link, left)
	next := time.NewTimer(blink)
	defer next.Stop()
	for out, due := 0, true; ; {
		if due {
			if !wanted() {
				go closeAll(links, out)
				return noLink(errUnwanted)
			}
			if left > 0 {
				left--
				out++
				go func() { links <- s.ask(key) }() // ends with the client's own timeouts
			}
			next.Reset(blink)
			due = false
		}
		select {
		case <-next.C:
			due = true
		case l := <-links:
			out--
			lost := l.err != nil && ClassOf(l.err) == Unknown
			if !lost || left+out == 0 {
				go closeAll(links, out)
				return l
			}
			due = true
		}
	}
}

var errUnwanted = errors.New("holdfast: no caller is waiting for the command")

// ask asks a question on one connection: the next one that the pool gives out. What is sent then sees all hooks of the Redis client,
// or one that changes keys would have a copy lock something else. So only of a plain client the link is that very
// connection. A cluster client's hooks are not those of its nodes; there, and of a type of somebody's own, it is the
// client itself, whose pool gives out first what came back last.
func (s *Sender) ask(key string) link {
	if node, ok := s.rdb.(*redis.Client); ok {
		if err := s.meet(node); err != nil {
			return noLink(err)
		}
		conn := node.Conn()
		if err := ping(s.BackgroundContext, conn); err != nil {
			_ = conn.Close()
			return noLink(err)
		}
		return link{processor: conn, close: func() { _ = conn.Close() }}
	}
	var asked processor = s.rdb
	if s.cluster != nil {
		node, err := s.cluster.MasterForKey(s.BackgroundContext, key)
		if err != nil {
			return noLink(err)
		}
		asked = node
	}
	if err := ping(s.BackgroundContext, asked); err != nil {
		return noLink(err)
	}
	return link{processor: s.rdb, close: func() {}}
}

// ping is nil if the server has answered anything.
func ping(ctx context.Context, to processor) error {
	cmd := &command{Cmd: redis.NewCmd(ctx, "ping")}
	process(ctx, to, cmd)
	if err := cmd.Err(); err != nil && !isReply(err) {
		return err
	}
	return nil
}

// meet has a client connect by itself before it gives out single connections: go-redis notes what it learns from the first
// server in options that both share, and a single connection does so without a lock.
func (s *Sender) meet(node *redis.Client) error {
	if s.met.Load() {
		return nil
	}
	err := ping(s.BackgroundContext, node)
	if err == nil {
		s.met.Store(true)
	}
	return err
}

// closeAll closes the links that are still to come.
func closeAll(links <-chan link, n int) {
	for range n {
		l := <-links
		l.close()
	}
}
