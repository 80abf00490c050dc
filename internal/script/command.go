package script

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// A command is an EVALSHA, EVAL or RESTORE that go-redis must not send again once it may have been executed. It is a pointer
// to what embeds a *redis.Cmd, as hooks expect that put an answer into it or look at it by reflection.
type command struct {
	*redis.Cmd // nil until it is written
	items      []item
	text       bool // it brings the program itself, Redis does not know it
	retried    bool // after NOSCRIPT
	restores   bool // it takes one lock without the program, see restorer
	last       writeTracker
}

// write makes the command's words, as dispatch.lua reads them.
func (c *command) write(ctx context.Context, program *Program) {
	if c.restores {
		op := c.items[0].op
		c.last.word, _ = op.Args[1].(string)
		c.last.dumped = true
		c.Cmd = redis.NewCmd(ctx, "restore", op.Keys[0], op.Args[0], &c.last)
		return
	}
	nkeys, nargs := 0, 1
	for _, it := range c.items {
		nkeys += len(it.op.Keys)
		nargs += len(it.op.Args) + 3
		for i := range it.op.ops {
			nargs += len(it.op.ops[i].Args) + 4
		}
	}
	args := make([]any, 0, 3+nkeys+nargs)
	if c.text {
		args = append(args, "eval", program.source, nkeys)
	} else {
		args = append(args, "evalsha", program.sha, nkeys)
	}
	for _, it := range c.items {
		for _, key := range it.op.Keys {
			args = append(args, key)
		}
	}
	if op := c.items[0].op; len(c.items) == 1 { // mostly
		args, c.last.word = op.appendArgs(args), op.Script.Name
	} else {
		args, c.last.word = appendRuns(args, c.items)
	}
	c.Cmd = redis.NewCmd(ctx, append(args, &c.last)...)
	c.SetFirstKeyPos(3)
}

// each makes a command of each operation.
func (c *command) each() []*command {
	commands := make([]*command, len(c.items))
	for i := range c.items {
		commands[i] = &command{items: c.items[i : i+1], text: c.text}
	}
	return commands
}

// A lastWord is the last argument of a command, and knows whether that was ever written to a connection: go-redis greets
// the server on a new one first, writes the arguments in their order, and asks this one for its bytes only when it comes
// to it. Of a command that was not written nothing was executed, whatever has become of the connection.
type writeTracker struct {
	word    string
	dumped  bool // it is an owner, and written as the hash that has it
	written atomic.Bool
	room    [80]byte // for the bytes
}

// MarshalBinary is what go-redis writes.
func (w *writeTracker) MarshalBinary() ([]byte, error) {
	w.written.Store(true)
	if w.dumped {
		return appendDump(w.room[:0], w.word), nil
	}
	return append(w.room[:0], w.word...), nil
}

// String is what hooks print.
func (w *writeTracker) String() string { return w.word }

// NoRetry is what go-redis asks before it sends a command again.
func (*command) NoRetry() bool { return true }

// Clone is what go-redis sends where it sends a command to several servers.
func (c *command) Clone() redis.Cmder {
	if clone, ok := c.Cmd.Clone().(*redis.Cmd); ok {
		return &command{Cmd: clone} // its last argument is the same one
	}
	return c
}

// errHook: a hook of the Redis client panicked. Whether the command was executed is unknown.
var errHook = errors.New("holdfast: a hook of the Redis client panicked")

// process sends commands, several as a pipeline. Each has its own error then.
//
// A lane belongs to all callers, so nobody's ctx ends a command: it is bounded by the client's own timeouts. Hooks are somebody
// else's code, and this is a lane's goroutine, where nobody could recover from their panics: they are the commands' error.
func process(ctx context.Context, to processor, commands ...*command) {
	defer func() {
		if p := recover(); p != nil {
			for _, c := range commands {
				c.SetErr(fmt.Errorf("%w: %v", errHook, p))
			}
		}
	}()
	if len(commands) == 1 {
		_ = to.Process(ctx, commands[0])
		return
	}
	pipe := to.Pipeline()
	for _, c := range commands {
		_ = pipe.Process(ctx, c)
	}
	_, err := pipe.Exec(ctx)
	for _, c := range commands {
		if err != nil && c.Err() == nil && c.Val() == nil {
			c.SetErr(err) // a hook has ended it without a word to this one
		}
	}
}
