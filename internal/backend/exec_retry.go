package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/locking"
)

// ExecWithRetries runs a call that never waits for a lock, such as a query or
// ForceUnlock, and that Close waits for. ops builds its operations, given the command
// that notifies waiters.
//
// It retries until ctx is done or ReplyTimeout has passed, as long as it is certain that
// none of the operations executed. If idempotent is true, it also retries when the
// outcome is unknown. If the error is nil, there is one reply per operation, and each
// reply may have an error of its own.
func (b *Backend) ExecWithRetries(
	ctx context.Context, ops func(publish string) []script.Op, idempotent bool,
) ([]script.Reply, error) {
	if err := b.BeginCall(ctx); err != nil {
		return nil, err
	}
	defer b.Calls.Done()
	bounded, cancel := context.WithTimeout(ctx, ReplyTimeout)
	defer cancel()

	publish, err := b.PublishMode.Resolve(bounded, b.Closed)
	var backOff LazyBackOff
	var lastRedisErr error // reported along with a later timeout
	for err == nil {
		var replies []script.Reply
		if idempotent {
			replies = b.Exec(bounded, HookContext(ctx), b.Closed, ops(publish)...).Replies
		} else {
			replies = b.ExecOnce(bounded, HookContext(ctx), b.Closed, true, ops(publish)...).Replies
		}
		if slices.ContainsFunc(replies, isFinal) {
			return replies, nil
		}
		reply := replies[0]
		class := script.ClassOf(reply.Err)
		noReply := errors.Is(reply.Err, ErrNoReply) || class == script.Unknown && !script.IsHookPanic(reply.Err)
		switch {
		case !noReply:
			lastRedisErr = reply.Err
		case lastRedisErr != nil:
			reply.Err = fmt.Errorf("%w; previous error: %w", reply.Err, lastRedisErr)
		}
		retry := class == script.NotExecuted || class == script.Unknown && idempotent
		if !retry || !b.Sleep(bounded, backOff.Next(b.Retry), b.Closed) {
			err = reply.Err
		}
	}
	if b.Running.Err() != nil {
		return nil, locking.ErrClosed
	}
	return nil, WithContextError(ctx, PublicError(err))
}

// isFinal reports whether a reply is a success or an error that a retry cannot fix.
func isFinal(reply script.Reply) bool {
	class := script.ClassOf(reply.Err)
	return class == script.OK || class == script.Refused
}
