package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// An observer is a hook in a worker's Redis client. It records every operation of every
// script, with its outcome.
type observer struct {
	recorder *recorder
	worker   string
	killable bool // also record operations before they are sent
	acks     int
	delay    time.Duration

	graceEnds sync.Map // by the value of an epoch marker; see recordGrace
	epochs    sync.Map // the epochs and ends of periods that have been recorded
	latest    sync.Map // a markerValue by the key of each marker
}

func (o *observer) hook() redis.Hook {
	return redistest.Hook{Command: o.onCommand, Pipeline: o.onPipeline}
}

func (o *observer) onCommand(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
	call := now()
	ops := o.beforeSend(cmd, call)
	err := next(ctx, cmd)
	o.confirm(call, err, cmd)
	o.afterReply(ops, cmd, err, confirmation{})
	return err
}

func (o *observer) onPipeline(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
	call := now() // identifies the pipeline; see roundTrip
	ops := make([][]event, len(cmds))
	for i, cmd := range cmds {
		ops[i] = o.beforeSend(cmd, call)
	}
	err := next(ctx, cmds)
	v := o.confirm(call, err, cmds...)
	for i, cmd := range cmds {
		o.afterReply(ops[i], cmd, cmd.Err(), v)
	}
	return err
}

// confirm reads and records the witness or the check of a round trip.
func (o *observer) confirm(call int64, err error, cmds ...redis.Cmder) (v confirmation) {
	if o.acks > 0 || o.delay > 0 {
		v = o.confirmationOf(err, cmds...)
		o.recordPause(v, call)
	}
	if o.delay == 0 {
		o.readCheck(&v, cmds, call)
	}
	return v
}

// beforeSend decodes the operations of a command that is about to be sent.
func (o *observer) beforeSend(cmd redis.Cmder, call int64) []event {
	ops := decodeCommand(commandWords(cmd))
	for i := range ops {
		ops[i].Kind, ops[i].Call, ops[i].Worker = kindOp, call, o.worker
		if o.killable && ops[i].Lock != "" {
			e := ops[i]
			e.Kind = kindSent
			o.recorder.add(e)
		}
	}
	return ops
}

// afterReply records the outcome of each operation. One that was certainly not executed
// has an error and no reply, and is not marked as unknown.
func (o *observer) afterReply(ops []event, cmd redis.Cmder, err error, v confirmation) {
	at := now()
	var replies []any
	if value, ok := cmd.(interface{ Val() any }); ok && (err == nil || wasRead(value.Val())) {
		err = nil // a later reply of the same pipeline may have been lost
		replies = repliesOf(cmd)
	}
	for _, op := range ops {
		if op.Verb == verbWitness && op.replyIndex < len(replies) {
			o.recordGrace(op.marker, replies[op.replyIndex], op.Call)
		}
		if op.Lock == "" {
			continue
		}
		op.Time = at
		switch i := op.replyIndex; {
		case err != nil:
			op.Unknown, op.Err = !notExecuted(err), err.Error()
		case i >= len(replies):
			op.Unknown, op.Err = true, fmt.Sprintf("only %d replies", len(replies))
		case op.part > 0 && op.Entry != "":
			op.Reply, op.queueStatus, op.Err = decodeQueuedReply(replyPart(replies[i], op.part))
		case op.part > 0:
			op.Reply, op.Err = decodeReplyPart(replies[i], op.part)
		case op.Entry != "" && op.Verb != verbLeave:
			op.Reply, op.queueStatus, op.Err = decodeQueuedReply(replies[i])
		default:
			op.Reply, op.Err = decodeReply(replies[i])
		}
		o.markUntrusted(&op, v)
		o.recorder.add(op)
	}
}

// repliesOf returns the reply to each operation of a command.
func repliesOf(cmd redis.Cmder) []any {
	args := cmd.Args()
	own, _ := cutCheck(replyOf(cmd))
	return splitReplies(own, len(args) > 0 && fmt.Sprint(args[len(args)-1]) == "")
}

// wasRead reports whether go-redis has read a complete reply. Otherwise it leaves nil or
// an empty value.
func wasRead(reply any) bool {
	if list, ok := reply.([]any); ok {
		return list != nil
	}
	return reply != nil && reply != ""
}

// notExecuted reports whether an error proves that the server executed nothing, because
// it refused the command or never received it.
func notExecuted(err error) bool {
	if redis.HasErrorPrefix(err, "MOVED") || redis.HasErrorPrefix(err, "ASK") {
		return false // the client followed it, with an unknown outcome
	}
	var reply redis.Error
	return errors.As(err, &reply) || isDialError(err) ||
		errors.Is(err, redis.ErrPoolTimeout) || errors.Is(err, redis.ErrPoolExhausted)
}

func isDialError(err error) bool {
	var dial *net.OpError
	return errors.As(err, &dial) && dial.Op == "dial"
}
