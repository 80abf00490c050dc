package failover

import (
	"context"
	"io"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// A gate is a go-redis hook. Once closed, it fails all commands like a lost connection.
type gate struct{ closed atomic.Bool }

// on returns a side whose clients pass through the gate.
func (g *gate) on(s side) side {
	return func() []redis.UniversalClient {
		rdbs := s()
		for _, rdb := range rdbs {
			rdb.AddHook(g)
		}
		return rdbs
	}
}

func (g *gate) DialHook(next redis.DialHook) redis.DialHook { return next }

func (g *gate) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if g.closed.Load() {
			return io.EOF
		}
		return next(ctx, cmd)
	}
}

func (g *gate) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if !g.closed.Load() {
			return next(ctx, cmds)
		}
		for _, cmd := range cmds {
			cmd.SetErr(io.EOF)
		}
		return io.EOF
	}
}
