package script

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// An item is one operation in a batch, and the place for its answer in its call.
type item struct {
	op     *Op
	answer *Reply
	call   *Call
}

// key is the key of the operation's lock.
func (it item) key() string { return it.op.Keys[0] }

// send sends a trip's batch now and finishes its calls. What was not executed at first and
// goes out again within it keeps the date of the first copy: a trust window that
// begins too early errs on the safe side. It tells whether the server has answered anything.
func (s *Sender) send(to processor, t *trip, now time.Time) (answered bool) {
	batch, ctx, size := t.batch, s.BackgroundContext, 0
	for _, c := range slices.Backward(batch) {
		size += len(c.ops)
		if c.seen != s.BackgroundContext {
			ctx = c.seen
		}
	}
	if size > 1 && s.pipelines.Load() == pipelinesUnchecked { // it may become a pipeline
		if err := s.checkPipelines(to, t.key); ConnectionLost(err) {
			s.reroute(err)
			for _, c := range batch {
				c.fail(unwritten{unsent{err}})
				c.finish()
			}
			return false
		}
		now = time.Now()
	}
	items, restores := make([]item, 0, size), s.restores() // anew: hooks may keep the commands
	scripted := 0                                          // of them
	// Those that can be done in one go come first, so that they make one run, and those without the script last. Operations that wait
	// together have no order that anybody relies on: lanes overtake each other all the time.
	for _, way := range []way{inOneGo, byScript, byRestore} {
		if way == byRestore {
			scripted = len(items)
		}
		for _, c := range batch {
			c.Sent = now
			for i := range c.ops {
				switch op := &c.ops[i]; {
				case way != op.Script.way(restores):
				case op.Expired != nil && op.Expired():
					c.Replies[i].Err = errLate
				default:
					items = append(items, item{op, &c.Replies[i], c})
				}
			}
		}
	}
	commands := s.appendScripts(t.commands[:0], items[:scripted])
	commands = appendRestores(commands, items[scripted:])
	t.commands = commands
	for len(commands) > 0 {
		for _, c := range commands {
			c.write(ctx, s.program)
		}
		s.processAll(ctx, to, commands)
		err := commands[0].Err()
		answered = answered || err == nil || isReply(err)
		commands = s.deliver(commands, now)
		batch = finish(batch, commands)
	}
	finish(batch, nil) // if all were too late to be sent
	clear(t.commands)
	return answered
}

// finish finishes the calls of which nothing goes out again, and returns the others.
func finish(batch []*Call, again []*command) (others []*Call) {
	for _, c := range again {
		for _, it := range c.items {
			it.call.again = true
		}
	}
	for _, c := range batch {
		if c.again {
			c.again = false
			others = append(others, c)
		} else {
			c.finish()
		}
	}
	return others
}

// A way is how an operation goes out.
type way uint8

const (
	inOneGo way = iota // with others of its verb
	byScript
	byRestore
)

func (v *Script) way(restores bool) way {
	switch {
	case v.Batch != nil:
		return inOneGo
	case v.Release != nil && restores:
		return byRestore
	}
	return byScript
}

// appendScripts appends one script call for each group of operations that may share
// one. It fails the operations that cannot be sent safely.
func (s *Sender) appendScripts(commands []*command, items []item) []*command {
	if len(items) == 0 {
		return commands
	}
	l := &s.layout
	if len(items) == 1 && items[0].op.ops == nil && !l.unsafe.Load() { // the usual case without load
		return append(commands, &command{items: items})
	}
	s.refreshEvidence(items)
	e := l.newerThan(expireAfter)
	items = slices.DeleteFunc(items, func(it item) bool {
		it.answer.Err = l.check(it.op, e)
		return it.answer.Err != nil
	})
	if len(items) == 0 {
		return commands
	}
	first := l.groupOf(items[0].key(), e)
	if !slices.ContainsFunc(items[1:], func(it item) bool { return l.groupOf(it.key(), e) != first }) {
		return append(commands, &command{items: items})
	}
	groups := map[group]*command{}
	for _, it := range items {
		g := l.groupOf(it.key(), e)
		c := groups[g]
		if c == nil {
			c = new(command)
			groups[g], commands = c, append(commands, c)
		}
		c.items = append(c.items, it)
	}
	return commands
}

// appendRestores appends a RESTORE for each operation.
func appendRestores(commands []*command, items []item) []*command {
	made := make([]command, len(items)) // one allocation
	for i := range made {
		made[i].items, made[i].restores = items[i:i+1], true
		commands = append(commands, &made[i])
	}
	return commands
}

// deliver gives out the answers to commands, and returns those that are to be sent again in another form, because Redis
// certainly executed nothing of them.
func (s *Sender) deliver(commands []*command, sent time.Time) (again []*command) {
	var taken []item
	loading := false
	for _, c := range commands {
		err := s.errorOf(c)
		several := len(c.items) > 1
		switch {
		case err == nil, errors.Is(err, redis.Nil): // nothing at all is no answer, but no refusal either
			s.routed.Store(true)
			switch {
			case c.restores:
				*c.items[0].answer = restored(c.Val())
			case several:
				deliver(c.items, c.Val())
			default:
				*c.items[0].answer = read(c.Val())
			}
			s.restorer.count(s, c.items)
		case c.restores && isReply(err): // the script says what there is to say
			s.restorer.refused(err)
			if lease, _ := c.items[0].op.Args[0].(int64); time.Since(sent) >= time.Duration(lease)*time.Millisecond {
				// Whoever gave up has it undone for as long as a lease: one that begins later would stay.
				c.items[0].answer.Err = unsent{errLate}
				continue
			}
			taken = append(taken, c.items...)
		case redis.HasErrorPrefix(err, "NOSCRIPT") && !c.text:
			// The first command of a pipeline loads the program for the others. Behind a
			// proxy they may be on other servers, and then send it themselves.
			again = append(again, &command{items: c.items, text: !loading || c.retried, retried: true})
			loading = true
		case redis.HasErrorPrefix(err, "CROSSSLOT") && several:
			s.layout.bySlot.Store(true)
			again = append(again, c.each()...)
		case redis.HasErrorPrefix(err, "CROSSSLOT"):
			s.layout.bySlot.Store(true)
			c.items[0].answer.Err = crossed(c.items[0].op, err)
		case redis.HasErrorPrefix(err, "TRYAGAIN") && several, // a slot on the move serves single keys
			redis.HasErrorPrefix(err, "NOPERM") && several: // maybe for the key of one
			again = append(again, c.each()...)
		default:
			if s.cluster != nil && (redis.HasErrorPrefix(err, "MOVED") || redis.HasErrorPrefix(err, "ASK")) {
				err = fmt.Errorf("%w: %w", errLed, err)
			}
			s.reroute(err)
			run(c.items).fail(unauthenticated(err))
		}
	}
	return s.appendScripts(again, taken)
}

// errorOf is a command's error, and says so if the connection was lost before the command was written.
//
// A hook of the Redis client may send a command of its own in place of ours. So nothing is concluded before an answer to one
// that was written has shown that we see it, nor ever again after an answer to one that was not.
func (s *Sender) errorOf(c *command) error {
	err, written := c.Err(), c.last.written.Load()
	if err != nil && isWhole(c.Val()) && ConnectionLost(err) {
		err = nil // go-redis gives the error to all of a pipeline, also to those that were answered before it
	}
	switch {
	case err == nil && written:
		s.sees.Store(true)
	case err == nil:
		s.blind.Store(true)
	case !written && s.sees.Load() && !s.blind.Load() && ConnectionLost(err):
		return unwritten{unsent{err}}
	}
	return err
}

// isWhole tells whether a reply has been read to its end: otherwise go-redis leaves nothing, or an empty one.
func isWhole(reply any) bool {
	switch reply := reply.(type) {
	case int64:
		return true
	case string:
		return reply != ""
	case []any:
		return reply != nil
	}
	return false
}

// reroute makes a cluster client look again who serves which slot: with NoRetry
// it would not do so for up to a minute after a dial error.
func (s *Sender) reroute(err error) {
	if s.cluster != nil && ClassOf(err) != Refused {
		s.cluster.ReloadState(context.Background())
	}
}
