package redistest

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// A Hook is a go-redis hook made of functions, which call next to send their commands. A
// nil function sends them unchanged.
type Hook struct {
	// Command intercepts a command that is not in a pipeline.
	Command  func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error
	Pipeline func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error
}

// Around returns a Hook that calls intercept for each single command and each pipeline.
func Around(intercept func(send func() error, cmds ...redis.Cmder) error) Hook {
	return Hook{
		Command: func(ctx context.Context, cmd redis.Cmder, next redis.ProcessHook) error {
			return intercept(func() error { return next(ctx, cmd) }, cmd)
		},
		Pipeline: func(ctx context.Context, cmds []redis.Cmder, next redis.ProcessPipelineHook) error {
			return intercept(func() error { return next(ctx, cmds) }, cmds...)
		},
	}
}

// DialHook implements redis.Hook.
func (Hook) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook implements redis.Hook.
func (h Hook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	if h.Command == nil {
		return next
	}
	return func(ctx context.Context, cmd redis.Cmder) error { return h.Command(ctx, cmd, next) }
}

// ProcessPipelineHook implements redis.Hook.
func (h Hook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	if h.Pipeline == nil {
		return next
	}
	return func(ctx context.Context, cmds []redis.Cmder) error { return h.Pipeline(ctx, cmds, next) }
}
