package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-go/holdfast/internal/script"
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

	var backOff LazyBackOff
	var lastRedisErr error // reported along with a later timeout
	for {
		var replies []script.Reply
		retry := true
		switch publish, err := b.PublishMode.Resolve(bounded, b.Closed); {
		case err != nil && !CanRetry(err):
			return nil, err
		case err != nil:
			replies = []script.Reply{{Err: script.MarkUnsent(err)}}
		case idempotent:
			replies, retry = b.classifyAll(b.Exec(bounded, HookContext(ctx), b.Closed, ops(publish)...).Replies)
		default:
			replies, retry = b.classifyAll(b.ExecOnce(bounded, HookContext(ctx), b.Closed, true, ops(publish)...).Replies)
		}
		if !retry {
			return replies, nil
		}
		err := replies[0].Err
		class := script.ClassOf(err)
		noReply := errors.Is(err, ErrNoReply) || class == script.Unknown && !script.IsHookPanic(err)
		switch {
		case !noReply:
			lastRedisErr = err
		case lastRedisErr != nil:
			err = fmt.Errorf("%w; previous error: %w", err, lastRedisErr)
		}
		if class == script.Unknown && !idempotent || !b.Sleep(bounded, backOff.Next(b.Retry), b.Closed) {
			return nil, b.FinalError(ctx, Failure{Err: err})
		}
	}
}

// classifyAll applies Classify to the replies of one call, which can be retried only as a
// whole.
func (b *Backend) classifyAll(replies []script.Reply) (explained []script.Reply, retry bool) {
	explained, retry = slices.Clone(replies), true // the call's other readers share replies
	for i := range explained {
		canRetry, err := b.Classify(explained[i].Err)
		explained[i].Err, retry = err, retry && canRetry
	}
	return explained, retry
}
