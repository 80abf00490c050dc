package script

import (
	"context"
	"fmt"
	"time"
)

// Milliseconds writes a duration for Redis, rounded up: a lease of 1.5 ms must not
// end before the holder thinks so.
func Milliseconds(d time.Duration) int64 {
	return int64((d + time.Millisecond - 1) / time.Millisecond)
}

// An Op is one operation: a verb with its keys and arguments.
type Op struct {
	Script *Script
	Keys   []string // the key of the lock first, because proxies route by it; all in one slot
	Args   []any    // strings and whole numbers
	Cost   int      // how many others it takes as long as; 0: one

	// Late tells that it must not be sent any more; nil: it may be, whenever. It is asked at the last moment, since a process may stand
	// still for a minute between any two others. The answer of one that is late has an error of class Unknown: a copy before it may have been executed.
	Expired func() bool

	ops []Op // of an All, in place of Args
}

// LoadOf tells how many operations of the usual kind take Redis as long as these. It does nothing else while it runs a command.
func CostOf(ops []Op) (load int) {
	for i := range ops {
		load += max(1, ops[i].Cost)
	}
	return load
}

// appendArgs writes its arguments as dispatch.lua reads them, or a verb that does several.
func (op *Op) appendArgs(args []any) []any {
	if op.ops == nil {
		return append(args, op.Args...)
	}
	if op.Script != all {
		args = append(args, len(op.ops))
	}
	for i := range op.ops {
		o := &op.ops[i]
		if op.Script == all {
			args = append(args, o.Script.word, o.Script.Rollback.word, len(o.Keys), len(o.Args))
		}
		args = append(args, o.Args...)
	}
	return args
}

// An Answer is what became of one operation.
type Reply struct {
	Values []any // what the script returned; not to be changed
	Err    error // the operation's own error, or its call's; ClassOf tells what it means
}

// read reads an answer as dispatch.lua writes it.
func read(answer any) Reply {
	switch answer := answer.(type) {
	case int64:
		if 0 <= answer && answer < int64(len(done)) {
			return Reply{Values: done[answer].reply}
		}
		return Reply{Values: []any{int64(1), answer}}
	case []any:
		return Reply{Values: answer}
	case string:
		return Reply{Err: newReplyError(answer)}
	default:
		return Reply{Err: fmt.Errorf("%w: %v", errReply, answer)}
	}
}

// done are the replies {1, 0}, {1, 1} and so on: nearly all that there are, and made once.
var done = func() (made [4]struct {
	reply   []any
	numbers []int64
}) {
	for n := range made {
		made[n].reply = []any{int64(1), int64(n)}
		made[n].numbers = []int64{1, int64(n)}
	}
	return made
}()

// Ints returns the first n numbers of the reply, not to be changed, and an error when the reply is
// anything else: a foreign server must not make us panic or guess.
func (a Reply) Ints(n int) ([]int64, error) {
	if a.Err != nil {
		return nil, a.Err
	}
	if len(a.Values) < n {
		return nil, fmt.Errorf("%w: %v", errReply, a.Values)
	}
	for i := range done {
		if n > 0 && &a.Values[0] == &done[i].reply[0] {
			return done[i].numbers[:n], nil
		}
	}
	out := make([]int64, n)
	for i := range out {
		v, ok := a.Values[i].(int64)
		if !ok {
			return nil, fmt.Errorf("%w: %v", errReply, a.Values)
		}
		out[i] = v
	}
	return out, nil
}

// A Call is some operations on their way to one server.
type Call struct {
	Done    chan struct{} // closed once the answers are there
	Replies []Reply       // what became of the operations, in their order; valid once Done is closed
	Sent    time.Time     // when the copy went out that was answered, a trust window counts from here; valid once Done is closed

	ops    []Op
	load   int
	lanes  *lanes
	op     [1]Op // the room for a single one
	answer [1]Reply

	sure bool            // it goes out on a connection that has just answered
	seen context.Context // what hooks of the Redis client see

	state callState     // guarded by lanes.mu
	taken bool          // by a lane; guarded by lanes.mu
	again bool          // something of it goes out again; its lane's
	hooks []func(*Call) // guarded by lanes.mu
}

type callState uint8

const (
	queued callState = iota // or, if it is to be sure, its connection has not answered yet
	out
	withdrawn
	answered
)

// Withdraw takes the call back if it has not been sent yet, and tells whether
// it did: then nothing was or will be executed, and Done is never closed.
// False means that it may have been executed, or will be.
func (c *Call) Withdraw() bool {
	c.lanes.mu.Lock()
	defer c.lanes.mu.Unlock()
	if c.state != queued {
		return c.state == withdrawn
	}
	c.state = withdrawn
	c.ops, c.op, c.Replies, c.hooks = nil, [1]Op{}, nil, nil // it stays in the queue until a lane comes by
	return true
}

// Queued tells whether the call still waits for a lane. One that has a lane, which looks for a connection, does not: that may
// take long, and another call may find one sooner.
func (c *Call) Queued() bool {
	c.lanes.mu.Lock()
	defer c.lanes.mu.Unlock()
	return c.state == queued && !c.taken
}

// Then has fn called once the call is answered, at once if it is already. fn must
// not block.
func (c *Call) OnDone(fn func(*Call)) {
	c.lanes.mu.Lock()
	late := c.state == answered
	if !late {
		c.hooks = append(c.hooks, fn)
	}
	c.lanes.mu.Unlock()
	if late {
		fn(c)
	}
}

// fail gives all operations the same error.
func (c *Call) fail(err error) {
	for i := range c.Replies {
		c.Replies[i].Err = err
	}
}

func (c *Call) finish() {
	close(c.Done)
	c.lanes.mu.Lock()
	c.state = answered
	hooks := c.hooks
	c.lanes.mu.Unlock()
	for _, hook := range hooks {
		hook(c)
	}
}
