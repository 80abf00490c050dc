package script

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// This file decides whether commands are sent as a pipeline, which go-redis treats differently:
//
//   - Hooks have another function for it, which may rewrite keys differently (see checkPipelines).
//   - A hook may refuse only one kind, as a circuit breaker often does. A lock would stay taken if
//     its acquire passed and its release did not. So releases and renewals are sent like the
//     latest acquire that Redis has executed, if necessary as a pipeline of one command.
//   - A cluster client sleeps before it redirects a pipeline, and before 9.24 it keeps a connection
//     to a former master whose address has moved. So it does not get to redirect a lone call's
//     pipeline. That is resent in single commands, and so are the next calls for its slot.

// isLoneCall reports whether commands are one with operations, and perhaps its check.
func isLoneCall(commands []*command) bool {
	return commands[0].items != nil && (len(commands) == 1 || len(commands) == 2 && commands[1].isCheck)
}

// process sends commands that need no check.
func (s *Sender) process(ctx context.Context, to processor, commands []*command) {
	followsAcquire := func(it item) bool { return it.op.releases || it.op.renews }
	c := commands[0]
	if len(commands) > 1 || !s.acquiredInPipeline.Load() || !slices.ContainsFunc(c.items, followsAcquire) || !s.Topology.pipelines(commands) {
		s.Topology.processAll(ctx, to, commands)
		return
	}
	// A breaker for pipelines may have opened since the acquire. Both operations are idempotent.
	if s.Topology.processPipeline(ctx, to, commands); c.wasRefusedByHook() {
		c.reset()
		c.build(ctx, s.program)
		process(ctx, to, c)
	}
}

// recordKind remembers how c was sent, which Redis has executed.
func (s *Sender) recordKind(c *command) {
	acquires := slices.ContainsFunc(c.items, func(it item) bool { return it.op.acquires() })
	if acquires && s.acquiredInPipeline.Load() != c.pipelined {
		s.acquiredInPipeline.Store(c.pipelined)
	}
	if redirected := c.last.rewritten.Load(); s.Topology.nodes != nil && (redirected || acquires) {
		s.Topology.redirectedSlots.set(c.items[0].key(), redirected)
	}
}

// pipelines reports whether commands may be sent as a pipeline.
func (t *Topology) pipelines(commands []*command) bool {
	if t.hooks.Load() != pipelinesSafe {
		return false
	}
	return t.nodes == nil || !isLoneCall(commands) || !t.redirectedSlots.has(commands[0].items[0].key())
}

// processAll sends several commands as a pipeline if it may, and otherwise one by one.
func (t *Topology) processAll(ctx context.Context, to processor, commands []*command) {
	if len(commands) > 1 && t.pipelines(commands) {
		t.processPipeline(ctx, to, commands)
	} else {
		processEach(ctx, to, commands)
	}
}

// processEach sends commands one by one. It stops when the connection fails or is closed, and gives
// that error to the remaining ones.
func processEach(ctx context.Context, to processor, commands []*command) {
	for i, c := range commands {
		process(ctx, to, c)
		if err := c.Err(); err != nil && !isReply(err) || isUnauthenticated(err) {
			for _, rest := range commands[i+1:] {
				rest.SetErr(err)
			}
			return
		}
	}
}

// processPipeline sends commands as a pipeline, even if there is only one.
func (t *Topology) processPipeline(ctx context.Context, to processor, commands []*command) {
	// A hook would rewrite the keys of a resent command again.
	if t.nodes == nil || !isLoneCall(commands) || t.keysRewritten.Load() {
		pipeline(ctx, to, commands)
		t.explainHangUp(commands)
		return
	}
	// go-redis reads all replies, and then finds its sleep canceled.
	untilRedirect, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, c := range commands {
		c.onRedirect = cancel
	}
	pipeline(untilRedirect, to, commands)
	if untilRedirect.Err() == nil {
		return
	}
	var unexecuted []*command
	for _, c := range commands {
		written := c.last.written.Load() != 0
		if written && !c.last.rewritten.Load() && isRedirect(c.Err()) || !written && errors.Is(c.Err(), context.Canceled) {
			unexecuted = append(unexecuted, c)
		}
	}
	processEach(ctx, to, unexecuted)
}

// explainHangUp gives the rest of a pipeline the error with which Redis closed an
// unauthenticated connection. Otherwise those commands would seem to have been lost. Only
// a plain client sends a whole pipeline over one connection.
func (t *Topology) explainHangUp(commands []*command) {
	i := slices.IndexFunc(commands, func(c *command) bool { return isUnauthenticated(c.Err()) })
	if i < 0 || t.plain == nil {
		return
	}
	for _, c := range commands[i+1:] {
		if ConnectionLost(c.Err()) {
			c.SetErr(commands[i].Err())
		}
	}
}

// RedirectedInPlace reports whether a call to server has failed because each connection that
// go-redis tried led to a former master, whose address now belongs to its successor.
func RedirectedInPlace(replies []Reply, server string) bool {
	var reply redis.Error
	return errors.Is(replies[0].Err, errRedirected) && errors.As(replies[0].Err, &reply) && redirectAddress(reply.Error()) == server
}

// A slotSet is a set of cluster slots. It is safe for concurrent use.
type slotSet [keys.Slots / 64]atomic.Uint64

func (s *slotSet) has(key string) bool {
	slot := keys.Slot(key)
	return s[slot/64].Load()&(1<<(slot%64)) != 0
}

func (s *slotSet) set(key string, member bool) {
	slot := keys.Slot(key)
	if word, bit := &s[slot/64], uint64(1)<<(slot%64); member {
		word.Or(bit)
	} else if word.Load()&bit != 0 {
		word.And(^bit)
	}
}
